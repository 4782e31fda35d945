package pod

import (
	"fmt"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
)

// To read and send the memory or the files of a running pod is work that can wait. It can't be told apart from all else that the agent does,
// since goroutines have no weight. But pods have a cgroup of their own, whose weight decides where they and everybody else want
// more processor time than there is.

// preceding names the works that pods go before.
type preceding struct {
	mu     sync.Mutex
	set    map[string]bool
	urgent int // works that don't wait for anybody
}

// Precede lets the pods of this host go before everything else that runs on it, until Cede is called with the same name of a work, or a
// runtime is opened anew. Done again it does nothing. If somebody has given the pods' cgroup another weight, that holds.
func (r *Runtime) Precede(work string) error {
	return r.reorder(func(p *preceding) { p.set[work] = true })
}

// Cede ends what Precede has begun. Done again it does nothing.
func (r *Runtime) Cede(work string) error {
	return r.reorder(func(p *preceding) { delete(p.set, work) })
}

// Overtake suspends all that Precede has begun, for work that a frozen pod waits for. The caller calls done once, also after an error.
func (r *Runtime) Overtake() (done func() error, err error) {
	return func() error { return r.reorder(func(p *preceding) { p.urgent-- }) }, r.reorder(func(p *preceding) { p.urgent++ })
}

// reorder gives the pods the weight that they are to have after a change.
func (r *Runtime) reorder(change func(*preceding)) error {
	p := &r.preceding
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p)
	if err := cgroup.At(r.cgroups.parent).Prioritize(len(p.set) > 0 && p.urgent == 0); err != nil {
		return fmt.Errorf("setting the CPU weight of all pods: %w", err)
	}
	return nil
}
