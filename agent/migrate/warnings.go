package migrate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// judge sorts out the harms that this move would do, and the uses that an older agent or an unpatched CRIU would lose.
func (p *Preflight) judge(harms []preserve.Harm, uses []preserve.Use) (warnings []string, refusals []Refusal) {
	add := func(node string, h preserve.Harm) {
		if p.Plan.Terms.Accepts(h.Name) {
			warnings = append(warnings, fmt.Sprintf("%s (accepted: %s)", h.Reason, h.Name))
		} else {
			refusals = append(refusals, Refusal{Node: node, Reason: h.Reason, Cure: p.Plan.remedies(h), Name: string(h.Name)})
		}
	}
	for _, h := range preserve.Done(harms, p.renumbered()) {
		if h.Dir == "" {
			add(p.Plan.Source, h)
		} else { // another target may keep the number
			add(p.Plan.Target, h)
		}
	}
	source := preserve.End{Node: p.Plan.Source, Kinds: p.Facts.Host.Preserves}
	target := preserve.End{Node: p.Plan.Target, Kinds: p.Offer.Preserves}
	for _, loss := range preserve.Losses(uses, source, target) {
		switch {
		case loss.Refuse:
			refusals = append(refusals, Refusal{Node: loss.Node, Reason: loss.Reason, Cure: loss.Fix})
		case loss.Harm != "":
			add(loss.Node, preserve.Harm{Name: loss.Harm, Reason: loss.Reason, Fix: loss.Fix})
		default:
			warnings = append(warnings, loss.String())
		}
	}
	return warnings, refusals
}

// renumbered returns the directories that get another device number at the target. An older target only warns that there are some.
func (p *Preflight) renumbered() (dirs []string) {
	warns := slices.ContainsFunc(p.Offer.Warnings, func(w string) bool {
		return strings.HasPrefix(w, "the device number of ") || strings.Contains(w, " can't keep the inode numbers in ")
	})
	if len(p.Offer.Renumbered) > 0 || !warns && p.Offer.Preserves.Has(preserve.InodeNumbers) {
		return p.Offer.Renumbered
	}
	for dir := range p.Facts.Numbered {
		dirs = append(dirs, dir)
	}
	return dirs
}

// remedies returns what a user can do about a harm, one way per line.
func (p Plan) remedies(h preserve.Harm) string {
	move := fmt.Sprintf("drover migrate %s --to %s", p.Pod.Name, p.Target)
	ways := []string{
		h.Fix, "to restart the pod there with its files: " + move + " --restart",
		fmt.Sprintf("to accept this: %s --accept %s, or the annotation %s: %[2]s", move, h.Name, preserve.AcceptAnnotation),
	}
	if p.Pod.Kubernetes != nil {
		ways = []string{h.Fix, fmt.Sprintf("to accept this, annotate the pod with %s=%s", preserve.AcceptAnnotation, h.Name)}
	}
	return strings.TrimPrefix(strings.Join(ways, "\n"), "\n")
}

// warn adds warnings to the running step and to the move's report.
func (d *Departure) warn(warnings ...string) {
	for _, w := range warnings {
		w = oneLine(w)
		if !slices.ContainsFunc(d.warnings, func(known string) bool { return withoutProcess(known) == withoutProcess(w) }) {
			d.warnings = append(d.warnings, w)
		}
	}
}

// oneLine removes the line breaks that the name of a file or process can bring.
func oneLine(text string) string { return strings.ReplaceAll(text, "\n", " ") }

// withoutProcess cuts the process from the start of a warning. Two scans can find the same thing in different processes.
func withoutProcess(warning string) string {
	if _, rest, ok := strings.Cut(warning, ") in container "); ok {
		return rest
	}
	return warning
}

// inspector is a [Dump] that has inspected the pod again, because the pod has kept running since preflight.
type inspector interface {
	// Findings returns what preflight reports as [Facts.NotKept] and [Facts.Uses].
	Findings() (notKept []string, uses []preserve.Use)
	// Harms returns what preflight reports as [Facts.Harms]. Those of open files are known once the images are complete.
	Harms() []preserve.Harm
}

// checkFindings warns of state that the pod has gained since preflight, or refuses to go on.
func (d *Departure) checkFindings() error {
	warnings, err := d.findings()
	d.warn(warnings...)
	return err
}

func (d *Departure) findings() (warnings []string, err error) {
	dump, ok := d.dump.(inspector)
	if !ok {
		return nil, nil
	}
	notKept, uses := dump.Findings()
	lost, refusals := d.checked.judge(dump.Harms(), uses)
	if len(refusals) > 0 {
		return nil, &RefusedError{Target: d.plan.Target, Refusals: refusals}
	}
	return slices.Concat(notKept, lost), nil
}
