package check

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
)

const ms = time.Millisecond

func TestSingleCopy(t *testing.T) {
	begin := func(m *mesh) { m.ams.resume(); m.start(SingleCopy(m.Target)) }
	for _, skew := range []time.Duration{0, -time.Hour, time.Hour, -80 * ms, 80 * ms} {
		for name, delays := range map[string][2]time.Duration{"slow request": {20 * ms, 0}, "slow answer": {0, 20 * ms}} {
			simulate(t, "tight handovers pass, "+name+", skew "+skew.String(), func(_ *testing.T, m *mesh) {
				m.fra.skew, m.fra.there, m.fra.back = skew, delays[0], delays[1]
				begin(m)
				m.after(time.Second, m.ams.freeze, m.fra.resume)
				m.after(time.Second, m.fra.freeze, m.ams.resume)
				m.finish(true, "within 20 ms")
			})
			simulate(t, "a short overlap fails, "+name+", skew "+skew.String(), func(t *testing.T, m *mesh) {
				m.fra.skew, m.fra.there, m.fra.back = skew, delays[0], delays[1]
				begin(m)
				m.after(time.Second, m.fra.resume)
				m.after(25*ms, m.ams.freeze)
				m.after(2 * time.Second)
				assert.Len(t, m.alarms, 1)
				m.finish(false, "ran on both ams and fra")
			})
		}
	}
	simulate(t, "a single sample behind a partition", func(_ *testing.T, m *mesh) {
		begin(m)
		m.after(time.Second, func() { m.fra.err = errDown }, m.fra.resume, m.fra.freeze)
		m.after(time.Minute, func() { m.fra.err = nil })
		m.finish(false, "ran on both")
	})
	simulate(t, "evidence outlasts a power loss", func(_ *testing.T, m *mesh) {
		begin(m)
		m.after(time.Second, func() { m.fra.err = errDown }, m.fra.resume)
		m.after(time.Second, func() { m.ams.runs = nil })
		m.after(time.Second, func() { m.fra.err = nil })
		m.finish(false, "ran on both")
	})
	simulate(t, "setting a clock shifts no earlier run", func(_ *testing.T, m *mesh) {
		begin(m)
		m.after(time.Second, m.ams.freeze, m.fra.resume)
		m.after(time.Second, func() { m.fra.skew, m.ams.skew = time.Minute, -time.Minute })
		m.after(time.Second, m.fra.freeze, m.ams.resume)
		m.finish(true, "never on two")
	})
	simulate(t, "a node stays silent", func(_ *testing.T, m *mesh) {
		begin(m)
		m.after(time.Second, func() { m.fra.err = errDown })
		m.finish(false, "fra: cannot inspect the pod: the agent is down")
	})
	simulate(t, "no node sees the pod", func(t *testing.T, m *mesh) {
		_, err := Start(t.Context(), []Check{SingleCopy(m.Target)}, nil)
		require.EqualError(t, err, "check single-copy fails before any fault: no node sees the pod's processes running")
	})
}

func TestNoLeaks(t *testing.T) {
	for detail, change := range map[string]func(*node){
		"fra: leaked a route":         func(n *node) { n.leftovers = []string{"an old image", "a route"} },
		"fra: cannot inspect the pod": func(n *node) { n.err = errDown },
	} {
		simulate(t, detail, func(_ *testing.T, m *mesh) {
			m.fra.leftovers = []string{"an old image"}
			m.start(NoLeaks(m.Target))
			change(m.fra)
			go m.after(40*time.Second, func() { m.fra.leftovers, m.fra.err = m.fra.leftovers[:1], nil })
			m.finish(false, detail)
			m.finish(true, "nothing")
		})
	}
}

func TestSettled(t *testing.T) {
	for detail, change := range map[string]func(*node){
		"fra: the agent is down":        func(n *node) { n.err = errDown },
		"no leader":                     func(n *node) { n.leader = "" },
		"node fra is suspect":           func(n *node) { n.peer.State = api.NodeSuspect },
		"unreachable: no route":         func(n *node) { n.peer.Unreachable = "no route" },
		"move m1 is still open":         func(n *node) { n.pod.Migration = "m1" },
		"fra sees it on ams in epoch 2": func(n *node) { n.pod.Epoch++ },
		"Frozen on ams":                 func(n *node) { n.pod.Phase = api.PodFrozen },
		"no reason given":               func(n *node) { n.pod.Phase = api.PodFailed },
		"replaced":                      func(n *node) { n.pod.UID = "2" },
		"container app is not ready":    func(n *node) { n.pod.Containers = []api.Container{{Name: "app"}} },
	} {
		simulate(t, detail, func(_ *testing.T, m *mesh) {
			m.StateLoss = true // which excuses none of these
			m.start(Settled(m.Target))
			change(m.fra)
			go m.after(40*time.Second, func() { m.fra.err, m.fra.leader, m.fra.peer, m.fra.pod = nil, "ams", m.ams.peer, m.Pod })
			m.finish(false, detail)
			m.finish(true, "web is Running on ams")
		})
	}
}

func TestStateLossMustBeAllowed(t *testing.T) {
	for detail, change := range map[string]func(*api.Pod){
		"it lost its memory":      func(p *api.Pod) { p.Origin = &api.Origin{Epoch: 2, Lost: "its memory"} },
		"container app restarted": func(p *api.Pod) { p.Containers = []api.Container{{Name: "app", Ready: true, Restarts: 1}} },
		"its node rebooted":       func(p *api.Pod) { p.Phase, p.Reason = api.PodFailed, "its node rebooted" },
	} {
		for _, allowed := range []bool{false, true} {
			simulate(t, detail, func(_ *testing.T, m *mesh) {
				m.StateLoss = allowed
				m.start(Settled(m.Target))
				change(&m.ams.pod)
				change(&m.fra.pod)
				m.finish(allowed, detail)
			})
		}
	}
	after := api.Pod{Origin: &api.Origin{Epoch: 2, Kind: "standby", Lost: "something"}}
	assert.Empty(t, ReportedLoss(api.Pod{Epoch: 2}, after), "a failover before the drill")
	assert.Empty(t, ReportedLoss(api.Pod{Epoch: 1, Standby: &api.Standby{CommitsOutput: true}}, after))
}

func TestFaults(t *testing.T) {
	good := report.Fault{Kind: "kill", Process: "agent", Node: "ams", Hit: true, Healed: true}
	assert.Equal(t, []report.Check{
		{Name: "faults-hit", Detail: "loss on fra did not strike: no packet matched"},
		{Name: "faults-healed", Passed: true, Detail: "no fault remains"},
	}, Faults([]report.Fault{good, {Kind: "loss", Node: "fra", Detail: "no packet matched"}}))
	assert.Equal(t, []report.Check{
		{Name: "faults-hit", Passed: true, Detail: "2 of 2 struck"},
		{Name: "faults-healed", Detail: "loss on fra may remain until its deadline: run `drover drill halt`"},
	}, Faults([]report.Fault{good, {Kind: "loss", Node: "fra", Hit: true}}))
	assert.Contains(t, Faults(make([]report.Fault, 100))[0].Detail, "and 95 more")
}

func TestSettledWaitsForSidecars(t *testing.T) {
	pod := api.Pod{Phase: api.PodRunning, Containers: []api.Container{
		{Name: "prepare", Init: true}, {Name: "proxy", Init: true, Sidecar: true}, {Name: "web", Ready: true},
	}}
	require.EqualError(t, podSettled(Target{Pod: pod}, pod), "container proxy is not ready")
	pod.Containers[1].Ready = true
	require.NoError(t, podSettled(Target{Pod: pod}, pod))
}
