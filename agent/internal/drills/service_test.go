package drills

import (
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func requireRefusal(t *testing.T, err error, code api.Code, text string) {
	t.Helper()
	require.ErrorContains(t, err, text)
	require.Equal(t, code, api.AsError(err).Code)
}

func TestOneDrillAtATime(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		m.ams.restart()
		require.Equal(t, "link-cut", m.ams.Running().Name)
		requireRefusal(t, m.ams.register("d2"), api.AlreadyExists, "link-cut is already running")
		_, err := m.ams.EndDrill(t.Context(), &droverv1.EndDrillRequest{DrillId: "d2"})
		requireRefusal(t, err, api.NotFound, "not registered")
		_, err = m.ams.InspectPod(t.Context(), &droverv1.InspectPodRequest{DrillId: "d2"})
		requireRefusal(t, err, api.NotFound, "not registered")

		_, err = m.ams.EndDrill(t.Context(), &droverv1.EndDrillRequest{DrillId: "d1"})
		require.NoError(t, err)
		require.Nil(t, m.ams.Running())
		requireRefusal(t, m.ams.register("d1"), api.FailedPrecondition, "has ended")
		requireRefusal(t, m.ams.ask("", 0, fault("f", "loss", "")), api.FailedPrecondition, "has ended")
		require.NoError(t, m.ams.register("d2"))
	})
}

func TestRegistrationExpiresButNotBeforeItsFaults(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		require.NoError(t, m.fra.ask("", 0, fault("f", "loss", "")))
		require.NoError(t, m.ams.ask("source.freeze", 0, fault("late", "loss", "")))
		advance(ttl / 2)
		require.NoError(t, m.nyc.register("d1"))
		advance(ttl/2 + time.Second)
		require.Nil(t, m.ams.Running())
		require.False(t, m.ams.watching.Load())
		require.Contains(t, m.ams.history()[1], "DrillExpired")
		require.NotNil(t, m.nyc.Running(), "it was renewed")
		require.NotNil(t, m.fra.Running(), "it has a fault")
		m.ams.Reach(t.Context(), "web", "source.freeze")
		require.Equal(t, []string{"f"}, m.started)
		advance(time.Minute)
		require.Nil(t, m.fra.Running())
		require.False(t, m.fra.get().GetHalted())
	})
}

func TestANodeMustOptIn(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		for _, err := range []error{
			m.nyc.ask("", 0, fault("own", "loss", "")), m.nyc.ask("source.freeze", time.Second), m.ams.ask("", 0, fault("relayed", "panic", "nyc")),
		} {
			requireRefusal(t, err, api.FailedPrecondition, "does not allow drills")
		}
		require.Empty(t, m.started)
		require.Contains(t, m.ams.get().GetFaults()[0].GetDetail(), "does not allow drills")

		require.NoError(t, m.fra.ask("source.freeze", 0, fault("armed", "loss", "")))
		optedOut := m.fra.Config
		optedOut.Enabled = false
		m.fra.stop()
		m.fra.boot(optedOut)
		m.fra.Reach(t.Context(), "web", "source.freeze")
		require.Empty(t, m.started)
	})
}

func TestPointFiresOnceForTheDrillsPod(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		kill := &droverv1.Fault{Id: "kill", Kind: "kill", Process: "agent"}
		for range 2 {
			require.NoError(t, m.ams.ask("source.freeze", 0, kill, fault("own", "loss", ""), fault("peer", "partition", "fra", "ams")))
		}
		m.ams.restart()
		m.ams.Reach(t.Context(), "db", "source.freeze")
		m.ams.Reach(t.Context(), "web", "source.final")
		require.Empty(t, m.started)

		start := time.Now()
		m.ams.Reach(t.Context(), "web", "source.freeze")
		require.Equal(t, cutAnswerWait, time.Since(start), "the partition cuts off the answer")
		m.ams.restart()
		m.ams.Reach(t.Context(), "web", "source.freeze")
		require.Equal(t, cutAnswerWait, time.Since(start))
		require.Equal(t, []string{"peer", "own", "kill"}, m.started)
	})
}

func TestHoldEnds(t *testing.T) {
	for name, release := range map[string]func(h *host) error{
		"by itself": func(*host) error { advance(10 * time.Second); return nil },
		"when disarmed": func(h *host) error {
			_, err := h.DisarmPoints(h.t.Context(), &droverv1.DisarmPointsRequest{DrillId: "d1", Point: "target.gate"})
			return err
		},
		"at a halt": func(h *host) error { _, err := h.mesh.nyc.HaltDrill(h.t.Context(), nil); return err },
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, func(t *testing.T, m *testMesh) {
				require.NoError(t, m.fra.ask("target.gate", 10*time.Second))
				continued := make(chan bool, 1)
				go func() { m.fra.Reach(t.Context(), "web", "target.gate"); continued <- true }()
				advance(time.Second)
				require.Equal(t, []string{"target.gate"}, m.fra.get().GetHeldPoints())
				require.Empty(t, continued)
				require.NoError(t, release(m.fra))
				synctest.Wait()
				require.Len(t, continued, 1)
				require.Empty(t, m.fra.get().GetHeldPoints())
			})
		})
	}
}

func TestPanicIsRecordedForTheNextAgent(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		require.NoError(t, m.ams.ask("source.final", 0, fault("p", "panic", "")))
		require.Panics(t, func() { m.ams.Reach(t.Context(), "web", "source.final") })
		m.ams.restart()
		require.NoError(t, m.ams.ask("", 0, fault("p", "panic", "")), "a repeat does nothing")
		faults := m.ams.get().GetFaults()
		require.Len(t, faults, 1)
		require.True(t, faults[0].GetHit() && faults[0].GetHealed())
	})
}

func TestEventsAreRecordedOnce(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		require.NoError(t, m.ams.ask("source.freeze", 0, fault("a", "partition", "", "fra")))
		m.ams.Reach(t.Context(), "web", "source.freeze")
		requireRefusal(t, m.ams.ask("", 0, fault("b", "delay", "")), api.Aborted, "no netem")
		advance(time.Second)
		m.ams.restart()
		for _, h := range []*host{m.ams, m.ams, m.fra} {
			_, err := h.EndDrill(t.Context(), &droverv1.EndDrillRequest{DrillId: "d1", Verdict: "failed"})
			require.NoError(t, err)
		}
		require.Equal(t, []string{
			"DrillStarted drill link-cut: started as d1",
			"DrillPointReached drill link-cut: the move has reached source.freeze",
			"FaultInjected drill link-cut: partition on ams toward fra for 1m0s",
			"FaultFailed drill link-cut: delay on ams for 1m0s did not start: no netem",
			"FaultHealed drill link-cut: partition on ams toward fra for 1m0s has ended: it hit",
			"DrillEnded drill link-cut: failed",
		}, m.ams.history())
		require.Empty(t, m.fra.history())
	})
}

func TestHaltReachesANodeThatIsCutOff(t *testing.T) {
	for _, registered := range []bool{true, false} {
		inMesh(t, func(t *testing.T, m *testMesh) {
			require.NoError(t, m.fra.ask("", 0, fault("f", "partition", "", "ams", "nyc")))
			if !registered { // as after a reboot; it has no token
				require.NoError(t, os.Remove(m.nyc.Node.RunPath(registrationFile)))
				m.nyc.restart()
			}
			resp, err := m.nyc.HaltDrill(t.Context(), nil)
			require.NoError(t, err)
			require.Len(t, resp.GetNodes(), 3)
			require.True(t, m.fra.get().GetFaults()[0].GetHealed())
			requireRefusal(t, m.fra.register("d1"), api.FailedPrecondition, "was halted")
			require.Contains(t, m.ams.history(), "DrillHalted drill link-cut: halted")
		})
	}
}

func TestHaltNamesSilentNodes(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		m.fra.down.Store(true)
		resp, err := m.ams.HaltDrill(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, []string{"fra"}, resp.GetUnreachable())
	})
}

func TestNextAgentFindsAHalt(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		m.ams.stop()
		require.NoError(t, os.WriteFile(m.ams.Node.RunPath(haltedFile), []byte("d1"), 0o600))
		m.ams.restart()
		requireRefusal(t, m.ams.ask("", 0, fault("f", "loss", "")), api.FailedPrecondition, "was halted")
		require.NoError(t, m.ams.register("d2"))
		advance(time.Second)
		require.NotNil(t, m.ams.Running())
	})
}

func TestInvalidRequests(t *testing.T) {
	inMesh(t, func(t *testing.T, m *testMesh) {
		for text, change := range map[string]func(*droverv1.BeginDrillRequest){
			"drill's id": func(r *droverv1.BeginDrillRequest) { r.Drill.Id = "../x" },
			"printable":  func(r *droverv1.BeginDrillRequest) { r.Drill.Name = "\x1b[2J" },
			"ttl":        func(r *droverv1.BeginDrillRequest) { r.Ttl = nil },
			"token":      func(r *droverv1.BeginDrillRequest) { r.HaltToken = nil },
		} {
			req := beginRequest("d1")
			change(req)
			_, err := m.ams.BeginDrill(t.Context(), req)
			requireRefusal(t, err, api.InvalidArgument, text)
		}
		for i := range maxArmed {
			require.NoError(t, m.ams.ask(strconv.Itoa(i), time.Second))
		}
		for text, err := range map[string]error{
			"fault's id":    m.ams.ask("", 0, fault("good", "loss", ""), fault("..", "loss", "")),
			"no node":       m.ams.ask("", 0, fault("f", "loss", "sin")),
			"duration":      m.ams.ask("", 0, &droverv1.Fault{Id: "f", Duration: durationpb.New(time.Hour)}),
			"needs a point": m.ams.ask("", time.Second),
			"the hold":      m.ams.ask("source.final", time.Hour),
			"at most 64":    m.ams.ask("source.final", time.Second),
		} {
			requireRefusal(t, err, api.InvalidArgument, text)
		}
		require.Empty(t, m.started)
	})
}

func TestStoredRegistrationOpens(t *testing.T) {
	r, err := load("../../../test/upgrade/testdata/drills")
	require.NoError(t, err)
	require.True(t, r.GetRunning())
	require.Equal(t, "0123456789abcdef", string(r.GetHaltToken()))
	require.Equal(t, "127.0.0.2:7400", r.GetAgents()["fra"])
	require.Equal(t, "source.freeze", r.GetArmed()[0].GetPoint())
	require.True(t, r.GetFaults()[0].GetHit())
}

func TestIsLocal(t *testing.T) {
	require.True(t, isLocal("127.0.0.1:7400"))
	require.False(t, isLocal("192.0.2.1:7400"))
	require.False(t, isLocal(""))
}

// A test must not set the host's clock. Shifting the stored time the other way has the same effect.
func TestAStepOfTheClockDoesNotChangeWhenADrillExpires(t *testing.T) {
	for _, step := range []time.Duration{time.Hour, -time.Hour} {
		inMesh(t, func(t *testing.T, m *testMesh) {
			for _, h := range []*host{m.ams, m.fra} {
				_, err := h.update("d1", func(r *droverv1.DrillRegistration) error {
					r.Expires.Seconds -= int64(step.Seconds())
					return nil
				})
				require.NoError(t, err)
			}
			advance(ttl / 2)
			require.NotNil(t, m.ams.Running())
			require.NoError(t, m.fra.register("d1"))
			m.fra.restart()
			advance(ttl/2 + time.Second)
			require.Nil(t, m.ams.Running())
			require.NotNil(t, m.fra.Running(), "the renewal has corrected the stored time")
			advance(ttl / 2)
			require.Nil(t, m.fra.Running())
		})
	}
}
