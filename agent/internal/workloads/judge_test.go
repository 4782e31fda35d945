//go:build kubernetes

package workloads

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

var scenariosFlag = flag.Int("scenarios", 500, "number of seeded scenarios")

const eventsPerScenario = 30

// TestKubernetesIsTheJudge gives the same events, one by one, to drover's controllers and to a real control plane. The test plays
// the nodes of both, so no pod gets ready or ends by itself. After each event both must have the same pods and endpoints. That
// compares the order of all starts and stops, and the number available at each moment.
func TestKubernetesIsTheJudge(t *testing.T) {
	lab := startControlPlane(t)
	var mu sync.Mutex
	endings, events := map[string]int{}, 0
	t.Run("seed", func(t *testing.T) {
		for seed := range *scenariosFlag {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				s := newScenario(seed)
				ending := s.run(t, newMeshSide(t, s), newClusterSide(t, lab, s))
				mu.Lock()
				defer mu.Unlock()
				endings[cmp.Or(ending, "No difference")]++
				events += len(s.log)
			})
		}
	})
	t.Logf("compared after %d events", events)
	for _, ending := range slices.Sorted(maps.Keys(endings)) {
		t.Logf("%4d %s", endings[ending], ending)
	}
}

// A side is drover or Kubernetes.
type side interface {
	apply(manifest string)
	// change takes a pod to a state, or ends one that is terminating.
	change(p judged, to string)
	// setNode makes a node "unreachable", "lost" once it has been that for long, or "back" with its pods not ready.
	setNode(node, to string)
	// age lets minReadySeconds pass.
	age()
}

// The states of a pod.
const (
	unready     = "unready"
	warm        = "ready"
	available   = "available"
	terminating = "terminating"
	gone        = "gone"
)

// judged is a pod on a node that is up.
type judged struct {
	name, node  string
	identity    string // see identify
	image, is   string
	hasEndpoint bool
}

func (p judged) String() string {
	return strings.TrimSpace(p.identity+" "+p.image+" "+p.is) + map[bool]string{true: " listed"}[p.hasEndpoint]
}

type podSet []judged

func (s podSet) String() string {
	var all []string
	for _, p := range s {
		all = append(all, p.String())
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func (s podSet) where(keep func(judged) bool) podSet {
	return slices.DeleteFunc(slices.Clone(s), func(p judged) bool { return !keep(p) })
}

func (s podSet) in(states ...string) podSet {
	return s.where(func(p judged) bool { return slices.Contains(states, p.is) })
}

func (s podSet) on(node string) podSet { return s.where(func(p judged) bool { return p.node == node }) }

// A scenario is one workload and what happens to it.
type scenario struct {
	*rand.Rand
	name              string
	kind              state.ObjectKind
	sites             map[string]string // by node
	strategy          string
	minReady          int
	replicas, version int
	bad               map[string]bool // the images that never get ready

	event    string
	away     [2]string // the node that is down, in drover and in Kubernetes
	before   podSet    // drover's pods before the event
	shuffled bool      // the sides may have removed or lost pods on different nodes
	lostPods bool      // a node has been lost with pods on it
	log      []string
}

func pick[T any](s *scenario, from ...T) T { return from[s.IntN(len(from))] }

func newScenario(seed int) *scenario {
	s := &scenario{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), name: fmt.Sprint("s", seed), sites: map[string]string{}, bad: map[string]bool{}, version: 1}
	for i := range 3 + s.IntN(2) {
		s.sites[fmt.Sprintf("%s-n%d", s.name, i)] = fmt.Sprint("site", i%3)
	}
	s.replicas, s.minReady = 1+s.IntN(5), pick(s, 0, 0, 0, 3600)
	switch seed % 8 {
	case 0, 1, 2:
		s.kind, s.strategy = state.ObjectDeployment, "progressDeadlineSeconds: 999999, strategy: "+pick(s, "{}", "{}", "{type: Recreate}",
			"{rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}", "{rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}",
			"{rollingUpdate: {maxSurge: 100%, maxUnavailable: 0}}", "{rollingUpdate: {maxSurge: 2, maxUnavailable: 50%}}")
	case 3, 4:
		s.kind, s.strategy = state.ObjectStatefulSet, "podManagementPolicy: "+pick(s, "OrderedReady", "OrderedReady", "Parallel")+
			", updateStrategy: "+pick(s, "{}", "{}", "{}", "{rollingUpdate: {partition: 2}}", "{type: OnDelete}")
	case 5, 6:
		s.kind, s.strategy = state.ObjectDaemonSet, "updateStrategy: "+pick(s, "{}", "{rollingUpdate: {maxUnavailable: 40%}}",
			"{rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}", "{rollingUpdate: {maxSurge: 50%, maxUnavailable: 0}}")
	default:
		s.kind, s.minReady = state.ObjectJob, 0
		s.strategy = fmt.Sprintf("completions: %d, backoffLimit: %d, podReplacementPolicy: %s", 3+s.IntN(6), s.IntN(5), pick(s, "Failed", "TerminatingOrFailed"))
	}
	return s
}

func (s *scenario) image() string   { return fmt.Sprint("v", s.version) }
func (s *scenario) nodes() []string { return slices.Sorted(maps.Keys(s.sites)) }

func (s *scenario) manifest() string {
	group, policy := "apps", "Always"
	fields := fmt.Sprintf("selector: {matchLabels: {app: web}}, minReadySeconds: %d", s.minReady)
	if s.kind == state.ObjectJob {
		group, policy, fields = "batch", "Never", fmt.Sprint("parallelism: ", s.replicas)
	} else if s.kind != state.ObjectDaemonSet {
		fields += fmt.Sprint(", replicas: ", s.replicas)
	}
	return fmt.Sprintf(`{apiVersion: %s/v1, kind: %s, metadata: {name: web}, spec: {%s, %s, template: {metadata: {labels: {app: web}}, spec: {
		tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}], automountServiceAccountToken: false,
		restartPolicy: %s, nodeSelector: {scenario: %s}, containers: [{name: main, image: %s}]}}}}`, group, s.kind, fields, s.strategy, policy, s.name, s.image())
}

const judgedService = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80}]}}"

// identify tells pods apart where they are not interchangeable: members by name, and daemons by the others on their node, since
// Kubernetes updates the nodes in random order.
func (s *scenario) identify(pods podSet) podSet {
	pods = pods.in(unready, warm, available, terminating) // finished pods show in those that a Job starts next
	for i, p := range pods {
		if s.kind == state.ObjectDaemonSet && p.image != s.image() {
			pods[i].image = "old"
		}
	}
	out := slices.Clone(pods)
	for i, p := range pods {
		others := pods.on(p.node).where(func(other judged) bool { return other != p && other.is != terminating && p.is != terminating })
		if s.kind == state.ObjectStatefulSet {
			out[i].identity = p.name
		} else if s.kind == state.ObjectDaemonSet && len(others) > 0 {
			out[i].identity = "(beside " + others.String() + ")"
		}
	}
	return out
}

// run returns the intended difference at which the sides have parted, or "".
func (s *scenario) run(t *testing.T, mesh *meshSide, cluster *clusterSide) string {
	var pods [2]podSet
	for range eventsPerScenario {
		s.before = pods[0]
		act := s.next(pods)
		act(0, mesh)
		act(1, cluster)
		pods[0] = mesh.settle()
		explained := func(theirs podSet) string { return s.explain(pods[0], theirs) }
		pods[1] = cluster.await(func(theirs podSet, unchanged time.Duration) bool {
			return theirs.String() == pods[0].String() || unchanged > 3*time.Second && explained(theirs) != ""
		})
		s.log = append(s.log, fmt.Sprintf("%s: %s", s.event, pods[0]))
		story := fmt.Sprintf("%s, %s, minReadySeconds: %d\n%s\nbut Kubernetes has: %s", s.kind, s.strategy, s.minReady, strings.Join(s.log, "\n"), pods[1])
		if pods[0].String() != pods[1].String() {
			require.NotEmpty(t, explained(pods[1]), story)
			t.Logf("%s: %s", explained(pods[1]), story)
			return explained(pods[1])
		}
		s.compareSpread(t, pods)
	}
	return ""
}

// compareSpread requires drover to use as many nodes and sites for the latest version. Kubernetes breaks ties at random.
func (s *scenario) compareSpread(t *testing.T, pods [2]podSet) {
	var nodes, sites [2]map[string]bool
	for i := range pods {
		nodes[i], sites[i] = map[string]bool{}, map[string]bool{}
		for _, p := range pods[i].where(func(p judged) bool { return p.image == s.image() }) {
			nodes[i][p.node], sites[i][s.sites[p.node]] = true, true
			s.shuffled = s.shuffled || p.is == terminating
		}
	}
	if s.shuffled = s.shuffled || s.away[0] != ""; !s.shuffled && s.kind != state.ObjectJob {
		require.GreaterOrEqual(t, len(nodes[0]), len(nodes[1]), "nodes")
		require.GreaterOrEqual(t, len(sites[0]), len(sites[1]), "sites")
	}
}

// next chooses an event. Most let the pods make progress.
func (s *scenario) next(pods [2]podSet) func(i int, on side) {
	apply := func(_ int, on side) { on.apply(s.manifest()) }
	change := func(from podSet, to string) func(int, side) {
		chosen := pick(s, from...).String()
		s.event = chosen + " becomes " + to
		return func(i int, on side) {
			on.change(pods[i].where(func(p judged) bool { return p.String() == chosen })[0], to)
		}
	}
	setNode := func(to string, nodes [2]string) func(int, side) {
		s.event = to
		return func(i int, on side) { on.setNode(nodes[i], to) }
	}
	starting := pods[0].in(unready).where(func(p judged) bool { return !s.bad[p.image] })
	ready, ending := pods[0].in(warm, available), pods[0].in(terminating)
	unsettled := len(starting)+len(ending)+len(pods[0].in(warm)) > 0
	for { // scaling or an update is always possible
		switch n := s.IntN(100); {
		case s.event == "":
			s.event = fmt.Sprint("create ", s.replicas)
			return apply
		case s.event == "unreachable":
			return setNode("lost", s.away)
		case n < 36 && len(starting) > 0:
			return change(starting, warm)
		case n < 36:
		case n < 72 && len(ending) > 0:
			return change(ending, gone)
		case n < 72:
		case n < 88 && s.kind == state.ObjectJob && len(ready) > 0:
			return change(ready, pick(s, Succeeded, Succeeded, Failed))
		case n < 88 && len(pods[0].in(warm)) > 0:
			s.event = "minReadySeconds pass"
			return func(_ int, on side) { on.age() }
		case n < 88:
		case unsettled && s.IntN(3) > 0: // or most scenarios would end early, at an intended difference
		case n < 93 && s.kind != state.ObjectJob:
			s.version++
			s.event, s.bad[s.image()], s.shuffled = "update to "+s.image(), s.IntN(4) == 0, s.kind != state.ObjectDeployment
			return apply
		case n < 93:
		case n < 96 && s.kind != state.ObjectDaemonSet:
			s.replicas = s.IntN(7)
			s.event = fmt.Sprint("scale to ", s.replicas)
			return apply
		case n < 98 && len(ready) > 0:
			return change(ready, unready)
		case n < 98:
		case s.away[0] != "":
			defer clear(s.away[:])
			return setNode("back", s.away)
		default:
			ours := pick(s, s.nodes()...)
			for _, theirs := range append([]string{ours}, s.nodes()...) {
				if pods[0].on(ours).String() == pods[1].on(theirs).String() {
					s.away, s.lostPods = [2]string{ours, theirs}, s.lostPods || len(pods[0].on(ours)) > 0
					return setNode("unreachable", s.away)
				}
			}
		}
	}
}
