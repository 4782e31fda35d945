package pod

import (
	"fmt"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// Reading and sending the memory or files of a running pod is background work. It can't get a lower priority than the
// rest of the agent, because goroutines have no CPU weight. Instead the pods' parent cgroup gets a higher weight, which
// takes effect when the CPUs are oversubscribed.

// priorities tracks the background tasks that pods have priority over.
type priorities struct {
	mu     sync.Mutex
	set    map[string]bool
	urgent int // number of tasks that suspend the pods' priority
}

// Precede gives this host's pods CPU priority over everything else on it, until Cede is called with the same work name
// or a Runtime is opened again. It is idempotent. If an operator has set another weight on the pods' cgroup, that
// weight stays.
func (r *Runtime) Precede(work string) error {
	return r.updatePriority(func(p *priorities) { p.set[work] = true })
}

// Cede ends the priority that Precede gave. It is idempotent.
func (r *Runtime) Cede(work string) error {
	return r.updatePriority(func(p *priorities) { delete(p.set, work) })
}

// Overtake suspends the pods' CPU priority, for work that a frozen pod is waiting for. The caller must call done once,
// even after an error.
func (r *Runtime) Overtake() (done func() error, err error) {
	return func() error { return r.updatePriority(func(p *priorities) { p.urgent-- }) }, r.updatePriority(func(p *priorities) { p.urgent++ })
}

// updatePriority applies a change and sets the pods' CPU weight to match.
func (r *Runtime) updatePriority(change func(*priorities)) error {
	p := &r.priorities
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p)
	if err := cgroup.At(r.cgroups.parent).Prioritize(len(p.set) > 0 && p.urgent == 0); err != nil {
		return fmt.Errorf("setting the CPU weight of all pods: %w", err)
	}
	return nil
}
