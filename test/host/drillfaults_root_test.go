//go:build root

package host

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func TestNodeFaultsStrikeAMoveAndLeaveThePodUnharmed(t *testing.T) {
	m := begin(t)
	pod, counter := m.redis(t, "ams", 1<<20)
	other := map[string]string{"ams": "fra", "fra": "ams"}
	for site := range other {
		_, err := m.clients[site].BeginDrill(t.Context(), &droverv1.BeginDrillRequest{
			Drill: &droverv1.Drill{Id: pod.UID, Name: "node-faults", Pod: pod.Name, Origin: "ams"},
			Ttl:   durationpb.New(10 * time.Minute), HaltToken: []byte("0123456789abcdef"),
		})
		require.NoError(t, err)
	}
	defer m.drover(t, "ams", "drill", "halt")

	// A load ends when the pod leaves, long before its deadline.
	short, long := durationpb.New(500*time.Millisecond), durationpb.New(9*time.Minute)
	for i, c := range []struct {
		end, point string
		fault      *droverv1.Fault
		arrives    bool
	}{
		{"source", "preflight", &droverv1.Fault{Kind: "cpu-pressure", Cores: 1, Duration: long}, true},
		{"source", "preflight", &droverv1.Fault{Kind: "memory-pressure", MemoryBytes: 64 << 20, Duration: long}, true},
		{"source", "seized", &droverv1.Fault{Kind: "pause", Process: "criu", Duration: short}, true},
		{"source", "dumped", &droverv1.Fault{Kind: "pause", Process: "criu", Duration: short}, true},
		{"target", "gate", &droverv1.Fault{Kind: "pause", Process: "criu", Duration: short}, true},
		{"target", "resume", &droverv1.Fault{Kind: "pause", Process: "criu", Duration: short}, true},
		{"source", "freeze", &droverv1.Fault{Kind: "pause", Process: "agent", Duration: short}, true},
		{"source", "freeze", &droverv1.Fault{Kind: "pause", Process: "container", Duration: short}, false},
		{"source", "seized", &droverv1.Fault{Kind: "kill", Process: "criu"}, false},
		{"target", "gate", &droverv1.Fault{Kind: "kill", Process: "criu"}, false},
		{"target", "presync", &droverv1.Fault{Kind: "disk-full", Duration: durationpb.New(5 * time.Second)}, false},
		{"source", "freeze", &droverv1.Fault{Kind: "kill", Process: "agent"}, false},
	} {
		f, point := c.fault, c.end+"."+c.point
		f.Id, f.Node = fmt.Sprint("f", i), map[string]string{"source": pod.Node, "target": other[pod.Node]}[c.end]
		agent := m.clients[f.GetNode()]
		_, err := agent.InjectFaults(t.Context(), &droverv1.InjectFaultsRequest{DrillId: pod.UID, Point: point, Faults: []*droverv1.Fault{f}})
		require.NoError(t, err)
		if _, err := m.migrate(t.Context(), t, pod.Node, pod.Name, other[pod.Node]); c.arrives {
			require.NoError(t, err, "%v at %s", f, point)
		}
		var status *droverv1.FaultStatus
		eventually(t, "the fault is healed", func() error {
			drill, err := agent.GetDrill(t.Context(), &droverv1.GetDrillRequest{})
			if err != nil {
				return err
			}
			at := slices.IndexFunc(drill.GetFaults(), func(s *droverv1.FaultStatus) bool { return s.GetFault().GetId() == f.GetId() && s.GetHealed() })
			if at < 0 {
				return fmt.Errorf("%v at %s: %v", f, point, drill.GetFaults())
			}
			status = drill.GetFaults()[at]
			return nil
		})
		t.Logf("%s %s at %s: %s", f.GetKind(), f.GetProcess(), point, status.GetDetail())
		require.True(t, status.GetHit())
		pod = m.awaitSettled(t, pod.Name)
		m.requireCounting(t, counter)
	}
	m.requireUnharmed(t, counter)
}
