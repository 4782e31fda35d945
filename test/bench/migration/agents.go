package migration

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"github.com/drover-mesh/drover/test/lab"
)

// peaks measures the most resident memory of agents: their own and that of their program, without what they have mapped of the pod's.
type peaks struct {
	stop    context.CancelFunc
	watched sync.WaitGroup
	most    int64 // bytes
	own     int64 // the same without the program
	err     error
}

// watchPeaks begins to measure. The caller ends it by largest.
func watchPeaks(ctx context.Context, l *lab.Lab, sites ...string) (*peaks, error) {
	var agents []int
	for _, site := range sites {
		s, err := l.SiteStatus(ctx, site)
		if err != nil {
			return nil, fmt.Errorf("watching the memory of the agent of %s: %w", site, err)
		}
		agents = append(agents, s.AgentPID)
	}
	p := &peaks{}
	ctx, p.stop = context.WithCancel(ctx)
	p.watched.Go(func() {
		const often = 20 * time.Millisecond
		ticks := time.NewTicker(often)
		defer ticks.Stop()
		for ; ctx.Err() == nil && p.err == nil; <-ticks.C {
			p.look(agents)
		}
	})
	return p, nil
}

func (p *peaks) look(agents []int) {
	for _, pid := range agents {
		var status procfs.ProcStatus
		agent, err := procfs.NewProc(pid)
		if err == nil {
			status, err = agent.NewStatus()
		}
		if err != nil {
			p.err = fmt.Errorf("an agent has ended: %w", err)
			return
		}
		p.own = max(p.own, int64(status.RssAnon))
		p.most = max(p.most, int64(status.RssAnon+status.RssFile))
	}
}

// largest is the most that one of them has had, in bytes: in all, and without its program.
func (p *peaks) largest() (all, own int64, err error) {
	p.stop()
	p.watched.Wait()
	return p.most, p.own, p.err
}
