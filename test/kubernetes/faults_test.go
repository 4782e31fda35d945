//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/test/kubelab"
)

var (
	allFaultsFlag = flag.Bool("all-faults", false, "TestFaults: inject every fault at every point, which takes hours; select cases with -run")
	faultPartFlag = flag.String("fault-part", "1/1", "TestFaults: run one of several equal parts of the cases, such as 3/24")
	faultSeedFlag = flag.Uint64("fault-seed", 1, "TestFaults: the seed of the sample")
)

// The two kinds of move. Both start on sourceNode.
const (
	crossing    = "crossing"    // a bare pod moves to the other cluster
	statefulSet = "statefulset" // a StatefulSet's pod with a local claim moves within its cluster, so its Pod object is replaced
	sourceNode  = "ams"
)

// The two orders of a hand-over.
const (
	committed = "committed"
	early     = "early"
)

// The faults.
const (
	cancelMove           = "cancel"
	killSourceAgent      = "kill-source-agent"
	killTargetAgent      = "kill-target-agent"
	restartSourceKubelet = "restart-source-kubelet"
	restartTargetKubelet = "restart-target-kubelet"
	stopSourceAPI        = "stop-source-api"
	stopTargetAPI        = "stop-target-api"
	deleteSourcePod      = "delete-source-pod"
	deleteTargetPod      = "delete-target-pod"
)

func faults() []string {
	return []string{
		cancelMove, killSourceAgent, killTargetAgent, restartSourceKubelet, restartTargetKubelet, stopSourceAPI, stopTargetAPI,
		deleteSourcePod, deleteTargetPod,
	}
}

// points returns the drill points in the order in which a move reaches them. Those of recreate come after an abort at source.final.
func points() []string {
	return strings.Fields(`source.preflight source.reserve target.reserve source.presync source.precopy target.replace source.freeze target.arm
		source.final source.seized source.dumped source.handover target.restore target.activate target.gate target.resume
		target.release target.complete target.retire source.retire
		recreate.create recreate.dump recreate.remove recreate.unpack recreate.restore recreate.gate recreate.resumed recreate.release`)
}

// faultCase is one fault at one point of one kind of move.
type faultCase struct{ kind, handover, point, fault string }

func (c faultCase) after(point string) bool {
	return slices.Index(points(), c.point) > slices.Index(points(), point)
}

func (c faultCase) recreates() bool { return strings.HasPrefix(c.point, "recreate.") }

func (c faultCase) targetNode() string {
	if c.kind == crossing {
		return "fra"
	}
	return "nyc"
}

// possible reports whether the move has that point, and whether what the fault hits exists then.
func (c faultCase) possible() bool {
	switch {
	case c.point == "target.arm" && c.handover == committed:
		return false
	case c.point != "target.arm" && c.handover == early && (!c.after("source.dumped") || c.after("target.resume")): // the orders agree here
		return false
	case c.recreates(): // the move is aborted already, and its new Pod is on the source
		return c.kind == statefulSet && (slices.Contains([]string{killSourceAgent, restartSourceKubelet, stopSourceAPI}, c.fault) ||
			c.fault == deleteSourcePod && c.after("recreate.create"))
	case c.kind == crossing:
		return c.point != "target.replace" && (c.fault != deleteTargetPod || c.after("target.reserve"))
	case c.fault == deleteSourcePod:
		return !c.after("target.replace")
	case c.fault == deleteTargetPod:
		return c.after("target.replace")
	}
	return c.fault != stopTargetAPI
}

func allFaultCases() (all []faultCase) {
	for _, kind := range []string{crossing, statefulSet} {
		for _, point := range points() {
			for _, fault := range faults() {
				all = append(all, faultCase{kind, committed, point, fault}, faultCase{kind, early, point, fault})
			}
		}
	}
	return slices.DeleteFunc(all, func(c faultCase) bool { return !c.possible() })
}

// riskiestFaultCases returns the cases in which a pod is most at risk.
func riskiestFaultCases() []faultCase {
	return []faultCase{
		{statefulSet, committed, "recreate.unpack", killSourceAgent}, {statefulSet, committed, "source.freeze", restartSourceKubelet},
		{statefulSet, early, "target.activate", killTargetAgent}, {statefulSet, early, "source.handover", cancelMove},
	}
}

// sampleFaultCases returns another, random case for each fault.
func sampleFaultCases(seed uint64) (sample []faultCase) {
	random := rand.New(rand.NewPCG(seed, 0))
	for _, fault := range faults() {
		choice := slices.DeleteFunc(allFaultCases(), func(c faultCase) bool { return c.fault != fault || slices.Contains(riskiestFaultCases(), c) })
		sample = append(sample, choice[random.IntN(len(choice))])
	}
	return sample
}

func TestRiskiestFaults(t *testing.T) { runFaults(t, riskiestFaultCases()) }

func TestFaults(t *testing.T) {
	cases := sampleFaultCases(*faultSeedFlag)
	if *allFaultsFlag {
		cases = allFaultCases()
	}
	var part, parts int
	_, err := fmt.Sscanf(*faultPartFlag, "%d/%d\n", &part, &parts)
	require.True(t, err == nil && 1 <= part && part <= parts && parts <= len(cases),
		"-fault-part=%s: write 3/8 for the third of eight parts, with at most %d in all", *faultPartFlag, len(cases))
	runFaults(t, cases[(part-1)*len(cases)/parts:part*len(cases)/parts])
}

// Until the target has cleaned up, it refuses exec and kill in the pod. A script that has waited for the Migration must not meet that.
func TestAMigrationWaitsForATargetThatHasLostItsConnection(t *testing.T) {
	e := newExclusiveEnv(t)
	r := &faultRun{env: e, faultCase: faultCase{kind: crossing, handover: committed, point: "target.retire"}, victim: e.startVictim(crossing)}
	r.start()
	resume := sync.OnceFunc(func() { r.signalAgent(r.targetNode(), "CONT"); r.paused.release() })
	defer r.awaitAgents()
	defer resume()
	r.signalAgent(r.targetNode(), "STOP")
	const pastTheLoss = "12s" // a silent connection ends after 5 s
	_, err := r.tryKubectl(east, "wait", "migration/"+r.migration.Name, "--for=jsonpath={.status.phase}=Succeeded", "--timeout="+pastTheLoss)
	require.ErrorContains(t, err, "timed out")
	require.ErrorContains(t, r.over(), "it is Running")
	resume()
	r.check()
}

// runFaults pauses a move, injects a fault, and lets it go on. The pod must keep its state on one of the two nodes, unless its Pod
// was deleted on purpose. It never runs twice, and nothing is left behind.
func runFaults(t *testing.T, cases []faultCase) {
	for _, c := range cases {
		t.Run(c.kind+"/"+c.handover+"/"+c.point+"/"+c.fault, func(t *testing.T) {
			e := newExclusiveEnv(t)
			r := &faultRun{env: e, faultCase: c, victim: e.startVictim(c.kind)}
			r.start()
			r.inject()
			r.check()
		})
	}
}

// faultRun is a case in progress.
type faultRun struct {
	*env
	faultCase
	victim    *victim
	migration v1alpha1.Migration
	paused    breakpoint
}

// start starts the move, and returns when it is paused at the point.
func (r *faultRun) start() {
	node := sourceNode
	if strings.HasPrefix(r.point, "target.") {
		node = r.targetNode()
	}
	r.paused = r.breakAt(node, r.point)
	var abortAt breakpoint
	if r.recreates() {
		abortAt = r.breakAt(sourceNode, "source.final")
	}
	var err error
	r.migration, err = r.victim.tryMigrate("--to-cluster", r.clusterOf(r.targetNode()), "--to-node", r.targetNode(), "--handover", r.handover, "--wait=false")
	require.NoError(r.t, err)
	r.trace(string(r.migration.UID))
	if r.recreates() {
		abortAt.await()
		r.cancel()
	}
	r.paused.await()
}

// inject injects the fault, waits until it has had its effect, and lets the move go on.
func (r *faultRun) inject() {
	node := sourceNode
	if strings.Contains(r.fault, "-target-") {
		node = r.targetNode()
	}
	switch r.fault {
	case cancelMove:
		r.cancel()
		r.awaitAbort()
	case killSourceAgent, killTargetAgent:
		r.signalAgent(node, "KILL")
		r.paused.release()
		r.awaitAgents()
	case restartSourceKubelet, restartTargetKubelet:
		r.restart(node, kubelab.Kubelet)
		// Once it has run another pod to its end, it has also dealt with those that it found.
		r.runPod(node, "other")
		r.kubectl(r.clusterOf(node), "delete", "pod", "other", "--grace-period=1")
	case stopSourceAPI, stopTargetAPI:
		cluster, err := r.lab.Cluster(r.clusterOf(node))
		require.NoError(r.t, err)
		start := r.stop(cluster.Nodes[0], kubelab.APIServer)
		r.paused.release()
		r.awaitPhase("the move ends without the API server", func(p api.MigrationPhase) bool {
			return p != api.MigrationReserved && p != api.MigrationActivated && (p != "" || r.point == "source.preflight")
		})
		r.unbroken(r.victim.incoming)
		start()
	case deleteSourcePod:
		r.kubectl(east, "delete", "pod", r.victim.Name, "--wait=false", "--ignore-not-found")
		r.awaitAbort()
	case deleteTargetPod:
		r.kubectl(r.clusterOf(node), "delete", "pod", r.victim.Name, "--wait=false")
		if r.gated() {
			r.eventually("the kubelet tries to stop the new pod", func() error {
				_, err := r.tryOn(node, "sh", "-c", "test -e /var/lib/drover/kubelet/copies/move."+r.migration.MoveID()+"/disturbed")
				return err
			})
		}
	}
	r.paused.release()
}

func (r *faultRun) cancel() { r.kubectl(east, "delete", "migration", r.migration.Name, "--wait=false") }

// mayAbort reports whether the paused move is still before its point of no return.
func (r *faultRun) mayAbort() bool {
	return !r.after("target.activate") && (r.handover == committed || !r.after("source.handover"))
}

// gated reports whether the paused move keeps the pod from running at the target.
func (r *faultRun) gated() bool {
	return !r.after("target.resume") && (r.handover == committed || r.point != "target.activate")
}

func (r *faultRun) awaitAbort() {
	if r.mayAbort() {
		r.awaitPhase("the move is aborted", func(p api.MigrationPhase) bool { return p == api.MigrationAborted || p == "" && r.over() == nil })
	}
}

// phase returns the phase of the move, or "" if neither the mesh nor the history has a record of it.
func (r *faultRun) phase() (api.MigrationPhase, error) {
	out, err := r.tryOn(sourceNode, kubelab.NodeCLI, "migration", "ls", "--output=json")
	var list struct{ Migrations []api.Migration }
	if err := errors.Join(err, json.Unmarshal([]byte(out), &list)); err != nil {
		return "", err
	}
	for _, m := range list.Migrations {
		if m.ID == r.migration.MoveID() {
			return m.Phase, nil
		}
	}
	return "", nil
}

func (r *faultRun) awaitPhase(what string, wanted func(api.MigrationPhase) bool) (phase api.MigrationPhase) {
	r.t.Helper()
	r.eventually(what, func() (err error) {
		if phase, err = r.phase(); err == nil && !wanted(phase) {
			err = fmt.Errorf("it is %q", phase)
		}
		return err
	})
	return phase
}

// over returns nil once the Migration has finished or is gone, and keeps its last status.
func (r *faultRun) over() error {
	var m v1alpha1.Migration
	err := r.tryGet(east, v1alpha1.GroupVersion().String()+":migrations/"+r.migration.Name, &m)
	if errors.Is(err, kubelab.ErrNotFound) {
		r.migration.Status = v1alpha1.MigrationStatus{}
		return nil
	}
	if err == nil && !m.Status.Phase.Finished() {
		return fmt.Errorf("it is %s at step %q: %s", m.Status.Phase, m.Status.Step, m.Status.Message)
	}
	if err == nil {
		r.migration = m
	}
	return err
}

// check waits for the end of the move, and checks where the pod is and what it remembers.
func (r *faultRun) check() {
	r.within(2*waitTimeout, "the Migration ends", r.over)
	phase := r.awaitPhase("the mesh answers", func(api.MigrationPhase) bool { return true })
	status, moved := r.migration.Status, phase == api.MigrationDone
	r.t.Logf("the move is %q, and the Migration is %q: %s", phase, status.Phase, status.Message)
	if status.Phase != "" {
		require.Equal(r.t, moved, status.Phase == v1alpha1.Succeeded, "the Migration reports what has happened")
	}
	switch {
	case r.recreates(), r.mayAbort() && (r.fault == cancelMove || r.fault == deleteSourcePod), r.fault == deleteTargetPod && r.gated():
		require.False(r.t, moved, "the move is undone")
	case r.after("target.resume"), r.fault == restartSourceKubelet, r.fault == restartTargetKubelet:
		require.True(r.t, moved, "the move goes on")
	}
	switch {
	case r.fault == deleteSourcePod && !moved, r.fault == deleteTargetPod && moved:
		r.victim.requireEnded(r.kind == statefulSet)
	case moved:
		r.victim.requireAlive(r.targetNode())
	default:
		r.victim.requireAlive(sourceNode)
	}
}
