package migrate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fault decides what happens at a call. w.mu is held.
type fault func(w *world, point string, when moment) error

// ordeal runs a move under the first fault, restarts the stopped agents under each of the other faults in turn, and
// requires a full recovery in the end.
func ordeal(t *testing.T, cause string, faults ...fault) { ordealBy(DefaultMode, t, cause, faults...) }

// ordealBy is like ordeal, for a given mode.
func ordealBy(mode Mode, t *testing.T, cause string, faults ...fault) {
	w := newWorld(t)
	w.mode = mode
	w.start("ams")
	w.start("fra")
	defer w.drain()
	w.suffer(faults[0])
	done := make(chan error, 1)
	go func() { done <- w.move(context.Background(), func(Progress) {}) }()
	for _, f := range append(faults[1:], func(*world, string, moment) error { return nil }) {
		time.Sleep(time.Minute) // virtual
		w.suffer(f)
		w.revive(t)
	}
	time.Sleep(5 * time.Minute) // virtual
	select {
	case <-done:
	default:
		t.Fatal("the move has not ended")
	}
	w.settled(t, cause)
}

func (w *world) suffer(f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fault = func(point string, when moment) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		return f(w, point, when)
	}
}

// revive restarts the agents that have stopped. In the end they must recover without an error.
func (w *world) revive(t *testing.T) {
	for _, name := range []string{"ams", "fra"} {
		a := w.hosts[name].agent
		if a.lifetime.Err() == nil {
			continue
		}
		a.arrivals.Close()
		w.start(name).recover(t)
	}
}

// once injects f at one call.
func once(point string, when moment, f func(w *world)) fault {
	struck := false
	return func(w *world, p string, m moment) error {
		if struck || p != point || m != when {
			return nil
		}
		struck = true
		f(w)
		return errFault
	}
}

// meanwhile injects f, and lets the call itself continue.
func meanwhile(f fault) fault {
	return func(w *world, point string, when moment) error {
		_ = f(w, point, when)
		return nil
	}
}

func ends(how func(*agent), names ...string) func(*world) {
	return func(w *world) {
		for _, name := range names {
			how(w.hosts[name].agent)
		}
	}
}

func eachCall(t *testing.T, test func(t *testing.T, point string, when moment)) {
	for _, point := range callsOfAMove(t) {
		for _, when := range []moment{before, after} {
			t.Run(strings.ReplaceAll(point, " ", "-")+"/"+string(when), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, point, when) })
			})
		}
	}
}

// TestAgentStopsCleanly stops an agent at each call, and lets that call continue. A move that can end within the grace
// period must do so.
func TestAgentStopsCleanly(t *testing.T) {
	for _, names := range [][]string{{"ams"}, {"fra"}, {"ams", "fra"}} {
		t.Run(strings.Join(names, "+"), func(t *testing.T) {
			eachCall(t, func(t *testing.T, point string, when moment) {
				ordeal(t, point, meanwhile(once(point, when, ends(func(a *agent) { a.stop() }, names...))))
			})
		})
	}
}

// TestStoppedAgentLeavesNoPodFrozen stops the source's agent at each call and doesn't start it again.
func TestStoppedAgentLeavesNoPodFrozen(t *testing.T) {
	eachCall(t, func(t *testing.T, point string, when moment) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		w.suffer(meanwhile(once(point, when, ends(func(a *agent) { a.stop() }, "ams"))))
		go func() { _ = w.move(context.Background(), func(Progress) {}) }()
		time.Sleep(grace + 10*time.Second) // virtual
		w.mu.Lock()
		defer w.mu.Unlock()
		running := 0
		for _, h := range w.hosts {
			if h.running && !h.frozen {
				running++
			}
		}
		require.Equal(t, 1, running, "the pod stands still until the agent starts again")
	})
}

// TestCommitUnknown commits or loses commands several times without an answer.
func TestCommitUnknown(t *testing.T) {
	eachCall(t, func(t *testing.T, point string, when moment) {
		if !strings.Contains(point, "propose") {
			return
		}
		times := 0
		ordeal(t, point, func(_ *world, p string, m moment) error {
			if p == point && m == when && times < 6 {
				times++
				return errFault
			}
			return nil
		})
	})
}

// TestPartition partitions the agents from a given call on. Both can still reach the mesh.
func TestPartition(t *testing.T) {
	eachCall(t, func(t *testing.T, point string, when moment) {
		cut := false
		ordeal(t, point, func(w *world, p string, m moment) error {
			if p == point && m == when && !cut {
				cut = true
				for _, s := range w.streams {
					go s.Close()
				}
			}
			if cut && strings.Contains(p, " call ") {
				return errFault
			}
			return nil
		})
	})
}

// TestQuorumLost blocks all commands for a minute, from a given call on.
func TestQuorumLost(t *testing.T) {
	eachCall(t, func(t *testing.T, point string, when moment) {
		lost := false
		ordeal(t, point, func(_ *world, p string, m moment) error {
			lost = lost || p == point && m == when
			if lost && strings.Contains(p, "propose") {
				return errFault
			}
			return nil
		})
	})
}

// TestDyingAgain kills both agents at each call of a move, and then twice more, early in their recovery.
func TestDyingAgain(t *testing.T) {
	again := func(n int) fault {
		return func(w *world, _ string, _ moment) error {
			if n--; n == 0 {
				ends((*agent).kill, "ams", "fra")(w)
				return errFault
			}
			return nil
		}
	}
	calls := 8
	if testing.Short() {
		calls = 2
	}
	for n := 1; n <= calls; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			eachCall(t, func(t *testing.T, point string, when moment) {
				ordeal(t, point, once(point, when, ends((*agent).kill, "ams", "fra")), again(n), again(n+1))
			})
		})
	}
}

// TestManyFaults injects random errors, crashes and stops into moves of every mode, and into the recoveries after them.
func TestManyFaults(t *testing.T) {
	runs := uint64(400)
	if testing.Short() {
		runs = 100
	}
	for seed := range runs {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 1))
				chaos := func(w *world, _ string, _ moment) error {
					switch random.IntN(60) {
					case 0:
						ends((*agent).kill, "ams")(w)
					case 1:
						ends((*agent).kill, "fra")(w)
					case 2:
						ends(func(a *agent) { a.stop() }, []string{"ams", "fra"}[random.IntN(2)])(w)
						return nil
					case 3, 4:
					default:
						return nil
					}
					return errFault
				}
				mode := Modes()[seed%uint64(len(Modes()))]
				ordealBy(mode, t, fmt.Sprintf("seed %d, %s", seed, mode), chaos, chaos, chaos)
			})
		})
	}
}
