package preserve

import (
	"fmt"
	"slices"
	"strings"
)

// AcceptAnnotation lists the findings that a pod's owner accepts. It is outside drover.dev/, where older agents would reject it.
const AcceptAnnotation = "move.drover.dev/accept"

// RestartAnnotation set to "true" lets a move restart the containers of a kubelet's pod where it would otherwise do a [Harm].
const RestartAnnotation = "move.drover.dev/restart"

// Finding names a kind of [Harm]. Users type these names, and checkpoints store them, so they never change.
type Finding string

// The findings, in the order of docs/reference/limits.md.
const (
	SQLite          Finding = "sqlite"
	Dovecot         Finding = "dovecot"
	Samba           Finding = "samba"
	BirthTime       Finding = "birth-time"
	WriteLease      Finding = "write-lease"
	Landlock        Finding = "landlock"
	ZeroCopy        Finding = "zerocopy"
	NetworkSetup    Finding = "network-setup"
	ThreadDirectory Finding = "thread-directory"
)

// Findings returns all names that a user can accept. Some are those of a [Kind] that only some nodes keep.
func Findings() []Finding {
	all := []Finding{SQLite, Dovecot, Samba, BirthTime, WriteLease, Landlock, ZeroCopy, NetworkSetup, ThreadDirectory}
	for _, r := range rules() {
		if r.harms {
			all = append(all, Finding(r.kind))
		}
	}
	return all
}

// Harm is state whose loss would lose data or break the program. Unless the user accepts it, a move is refused, and the restore of a
// checkpoint restarts the pod on its files.
type Harm struct {
	Name   Finding `json:"name"`
	Reason string  `json:"reason"`
	Fix    string  `json:"fix,omitempty"`
	// Dir, if set, names a volume. The harm is done only where that gets another device number or, for [BirthTime], other
	// birth times.
	Dir string `json:"dir,omitempty"`
	// In names the directories of the files concerned, if any.
	In []string `json:"in,omitempty"`
	// InLayer means that one of them is a writable layer, which the kubelet drops when it restarts a container.
	InLayer bool `json:"in_layer,omitempty"`
}

// AsAccepted formats the warning of a harm that the user has accepted.
func (h Harm) AsAccepted() string { return fmt.Sprintf("%s (accepted: %s)", h.Reason, h.Name) }

// Changes names the volumes whose files get another identity on a node.
type Changes struct{ Device, Births []string }

// Done returns the harms that are done with these changes, in a new slice.
func Done(harms []Harm, c Changes) []Harm {
	return slices.DeleteFunc(slices.Clone(harms), func(h Harm) bool {
		changed := c.Device
		if h.Name == BirthTime {
			changed = c.Births
		}
		return h.Dir != "" && !slices.Contains(changed, h.Dir)
	})
}

// Accepted is a list of findings, separated by commas.
type Accepted string

// maxAccepted limits the list, in bytes.
const maxAccepted = 1024

func (a Accepted) names() []string {
	return strings.FieldsFunc(string(a), func(r rune) bool { return r == ',' || r == ' ' })
}

// Has reports whether the list names a finding.
func (a Accepted) Has(f Finding) bool { return slices.Contains(a.names(), string(f)) }

// With returns a list that also has the findings of another.
func (a Accepted) With(more Accepted) Accepted {
	return Accepted(strings.Join(slices.Compact(slices.Sorted(slices.Values(append(a.names(), more.names()...)))), ","))
}

// Check returns why the list is invalid, or "".
func (a Accepted) Check() string {
	if len(a) > maxAccepted {
		return fmt.Sprintf("is longer than %d bytes", maxAccepted)
	}
	var known []string
	for _, f := range Findings() {
		known = append(known, string(f))
	}
	for _, name := range a.names() {
		if !slices.Contains(known, name) {
			return fmt.Sprintf("%.40q is not one of %s", name, strings.Join(known, ", "))
		}
	}
	return ""
}
