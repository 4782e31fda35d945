// Package ruleset copies the packet filter of a network namespace: nftables, which has the rules of iptables-nft too, and the tables of
// iptables-legacy. It keeps them in the kernel's own encoding, so it needs to know hardly any kind of rule.
package ruleset

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/thread"
)

// maxSize limits a ruleset, in bytes as the kernel encodes it. That is some 3,000 rules.
const maxSize = 1 << 20

// ErrUnmovable is in the errors of a ruleset that would not mean the same in another namespace, or is too large.
var ErrUnmovable = errors.New("can't be copied")

func unmovable(what string, args ...any) error {
	return fmt.Errorf("%s, which %w", fmt.Sprintf(what, args...), ErrUnmovable)
}

// Ruleset is a packet filter without drover's own tables. Checkpoints store it.
type Ruleset struct {
	Nftables []Message `json:"nftables,omitempty"`
	Legacy   []Table   `json:"legacy,omitempty"`
}

// IsZero reports whether there is no table.
func (r Ruleset) IsZero() bool { return len(r.Nftables)+len(r.Legacy) == 0 }

func (r Ruleset) checkSize() error {
	size := 0
	for _, m := range r.Nftables {
		size += len(m.Attributes)
	}
	for _, t := range r.Legacy {
		size += len(t.Entries)
	}
	if size > maxSize {
		return unmovable("more than %d MiB of rules", maxSize>>20)
	}
	return nil
}

// Read returns the ruleset of the network namespace with that descriptor.
func Read(netns int) (r Ruleset, err error) {
	err = thread.InNetwork(netns, func() (err error) {
		if r.Nftables, err = readNftables(); err == nil {
			r.Legacy, err = readLegacy()
		}
		return err
	})
	if err != nil {
		return r, err
	}
	return r, r.checkSize()
}

// Load replaces the nftables of a network namespace, except drover's, and the legacy tables that r has.
func (r Ruleset) Load(netns int) error { return thread.InNetwork(netns, r.load) }

// Try loads r into a temporary namespace. That also loads the kernel modules that it needs.
func (r Ruleset) Try() error {
	if r.IsZero() {
		return nil
	}
	return thread.Disposable(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("creating a network namespace: %w", err)
		}
		return r.load()
	})
}

func (r Ruleset) load() error {
	if err := r.checkSize(); err != nil {
		return err
	}
	if err := loadNftables(r.Nftables); err != nil {
		return fmt.Errorf("loading nftables: %w", err)
	}
	for _, t := range r.Legacy {
		if err := t.load(); err != nil {
			return fmt.Errorf("loading the table %s of iptables-legacy: %w", t.Name, err)
		}
	}
	return nil
}
