package migrate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// judgeFacts is judge for preflight, which also decides whether the pod restarts.
func (p *Preflight) judgeFacts() (warnings []string, refusals []Refusal) {
	allowed := p.Plan.Terms.Restart && p.Offer.Restarts
	p.Plan.Terms.Restart = false
	if warnings, refusals = p.judge(p.Facts.Harms, p.Facts.Uses); len(refusals) == 0 || !allowed {
		return warnings, refusals
	}
	p.Plan.Terms.Restart = true
	return p.judge(p.Facts.Harms, p.Facts.Uses)
}

// judge sorts out the harms that this move would do, and the uses that an older agent or an unpatched CRIU would lose.
func (p *Preflight) judge(harms []preserve.Harm, uses []preserve.Use) (warnings []string, refusals []Refusal) {
	add := func(node string, h preserve.Harm) {
		switch {
		case p.Plan.Terms.Accepts(h.Name):
			warnings = append(warnings, h.AsAccepted())
		case p.Plan.Terms.Restart && !h.InLayer:
			warnings = append(warnings, h.Reason+" (avoided: the containers restart at the target, and keep only their volumes)")
		default:
			refusals = append(refusals, Refusal{Node: node, Reason: h.Reason, Cure: p.remedies(h), Name: string(h.Name)})
		}
	}
	for _, h := range preserve.Done(harms, preserve.Changes{Device: p.renumbered(), Births: p.reborn()}) {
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

// reborn returns the directories whose files can't keep their birth times at the target.
func (p *Preflight) reborn() (dirs []string) {
	for dir := range p.Facts.Numbered {
		if !slices.Contains(p.Offer.KeepsBirths, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// remedies returns what a user can do about a harm, one way per line.
func (p *Preflight) remedies(h preserve.Harm) string {
	move := fmt.Sprintf("drover migrate %s --to %s", p.Plan.Pod.Name, p.Plan.Target)
	ways := []string{
		h.Fix, "to restart the pod there with its files: " + move + " --restart",
		fmt.Sprintf("to accept this: %s --accept %s, or the annotation %s: %[2]s", move, h.Name, preserve.AcceptAnnotation),
	}
	if p.Plan.Pod.Kubernetes != nil {
		ways = p.kubernetesRemedies(h)
	}
	return strings.TrimPrefix(strings.Join(ways, "\n"), "\n")
}

func (p *Preflight) kubernetesRemedies(h preserve.Harm) []string {
	if h.Name == preserve.SQLite || h.Name == preserve.Dovecot || h.Name == preserve.Samba {
		h.Fix = "" // no volume of a kubelet's pod keeps its device number
	}
	restart := "annotate the pod with " + preserve.RestartAnnotation + "=true"
	if h.InLayer {
		restart = "keep such files on a volume, and " + restart
	}
	if !p.Offer.Restarts {
		restart = "upgrade drover on " + p.Plan.Target + ", and " + restart
	}
	return []string{
		h.Fix, "to restart its containers there with their volumes, " + restart,
		fmt.Sprintf("to accept this, annotate the pod with %s=%s", preserve.AcceptAnnotation, h.Name),
	}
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
