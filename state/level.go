package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A FeatureLevel numbers the sets of commands and fields that agents understand. Each level includes the ones below it.
// See the package documentation for how to add one.
type FeatureLevel uint32

// The feature levels.
const (
	// LevelBase is the first release. Its agents don't advertise a level.
	LevelBase FeatureLevel = 0
	// LevelUpgrades adds feature levels themselves: [RaiseFeatureLevel] and [UseToken.FeatureLevel].
	LevelUpgrades FeatureLevel = 1
	// LevelWarnings adds [RecordWarnings] and [Migration.Warnings].
	LevelWarnings FeatureLevel = 2
	// LevelKubernetes adds [JoinCluster], [AdoptPod] and [DescribePod], with [Node.Kubernetes] and [Pod.Kubernetes].
	LevelKubernetes FeatureLevel = 3
	// LevelObjects adds [ChangeObjects], [ReplacePod], [UpdatePod] and [TaintNode], with [Pod.Object] and [Needs.Placement]. It also
	// delays the reuse of addresses.
	LevelObjects FeatureLevel = 4
	// LevelNetwork adds [SetNetwork], [ReportReadiness] and [RaiseFeatureLevel.NewMesh], and gives each Service a [ServiceAddress].
	LevelNetwork FeatureLevel = 5
	// LevelTrust adds [SetTrust], permits, users, the rotation of keys, and restoring a backup.
	LevelTrust FeatureLevel = 6
	// LevelPlacement adds group moves, moves of stopped pods and of volumes, and the annotations that place a pod by the network.
	LevelPlacement FeatureLevel = 7
	// LevelCopies adds the records of [Copy] with their commands, [FailoverUpdate], [ForgetNode.UseStandbys] and [StartOver.SameFiles].
	LevelCopies FeatureLevel = 8
	// LevelWorkloads makes updates, placement, endpoints and limits follow Kubernetes, and adds [ObjectNamespace] and [ObjectBudget].
	LevelWorkloads FeatureLevel = 9
	// LevelSharedNetworks adds [KubernetesNode.SharedCIDR].
	LevelSharedNetworks FeatureLevel = 10
	// LevelNAT adds [Network.NodeCIDR], [Node.Endpoints] and [UseToken.Tunnelled].
	LevelNAT FeatureLevel = 11
	// LevelHandover adds [Arm] and [Disarm], with [Reserve.Armable] and [Abort.Node], and [ForgetNode.EndMoves].
	LevelHandover FeatureLevel = 12
	// LevelOperations adds [ObjectCronJob] with [StatusChange.LastRun], [ObjectRevision] and [ImportVolume].
	LevelOperations FeatureLevel = 13
	// LevelSleep adds [ReportSleep] and [Pod.Sleep].
	LevelSleep FeatureLevel = 14

	// MaxFeatureLevel is the highest level that this build understands. A command's result must never depend on it.
	MaxFeatureLevel = LevelSleep
)

// levelMark precedes the level at the end of [Node.Version]. Agents of the first release reject unknown fields but accept any version,
// and replace the whole record when they start, so the level is also right after a node is rolled back.
const levelMark = "+level."

// VersionWithLevel returns the [Node.Version] with which an agent advertises its feature level, such as "v1.2+level.1".
func VersionWithLevel(version string, level FeatureLevel) string {
	suffix := fmt.Sprint(levelMark, uint32(level))
	return clip(strings.ToValidUTF8(version, "?"), maxNodeText-len(suffix)) + suffix
}

// Agent returns the version and the feature level of the node's agent, as of its last start.
func (n Node) Agent() (version string, level FeatureLevel) {
	if version, number, ok := strings.CutLast(n.Version, levelMark); ok {
		if level, err := strconv.ParseUint(number, 10, 32); err == nil {
			return version, FeatureLevel(level)
		}
	}
	return n.Version, LevelBase
}

// FeatureLevel returns the mesh's level. It only rises, by [RaiseFeatureLevel].
func (v View) FeatureLevel() FeatureLevel { return v.t.level }

// NodesBelow returns the sorted names of the members that are not known to support a level. A member that has not registered yet
// counts as one: a host that has only joined, or one of others, the members that the caller knows from elsewhere.
func (v View) NodesBelow(level FeatureLevel, others ...string) []string {
	if level <= v.t.level {
		return nil // older agents are refused
	}
	members := slices.Clone(others)
	for name := range table.All(v.t.nodes) {
		members = append(members, name)
	}
	for name, e := range table.All(v.t.enrolments) {
		if !e.Removed {
			members = append(members, name)
		}
	}
	slices.Sort(members)
	return slices.DeleteFunc(slices.Compact(members), func(name string) bool {
		_, has := table.At(v.t.nodes, name).Agent()
		return has >= level
	})
}

// A gated command needs a feature level, always or when it uses a newer field.
type gated interface {
	// requires returns the level, and the name of the feature for the user.
	requires() (level FeatureLevel, feature string)
}

// Gate refuses a command that must not enter the log, because some member could not decode it, or the state has no room for it.
// servers are the members of the Raft configuration: they receive the log even before they have registered.
func (v View) Gate(c Command, servers ...string) Result {
	switch c := c.(type) {
	case RaiseFeatureLevel:
		return c.check(v, servers)
	case gated:
		if r := v.Require(c.requires()); !r.OK {
			return r
		}
	}
	return v.checkSize(c)
}

// Require refuses a feature unless the mesh is at the level that it needs, and says what to upgrade.
func (v View) Require(level FeatureLevel, feature string) Result {
	if level <= v.t.level {
		return Result{OK: true}
	}
	fix := "run: drover mesh upgrade"
	if old := v.NodesBelow(level); len(old) > 0 {
		fix = "upgrade drover on " + strings.Join(old, ", ") + ", then " + fix
	}
	return refused("%s needs feature level %d, and the mesh is at level %d", feature, level, v.t.level).withHint(fix)
}

// admitLevel refuses a node whose agent is too old for the mesh. The fix is part of the reason, because agents of the first release
// log only that.
func (v View) admitLevel(node string, level FeatureLevel) Result {
	if level >= v.t.level {
		return Result{OK: true}
	}
	return refused("node %s is too old for this mesh: its drover has feature level %d, and the mesh is at level %d; upgrade drover on %s",
		node, level, v.t.level, node)
}

// RaiseFeatureLevel raises the mesh's feature level, if every member supports the new one. It cannot be undone: older agents can't
// read the log or a snapshot afterwards. It changes nothing if the mesh is at that level or above.
type RaiseFeatureLevel struct {
	Level FeatureLevel `json:"level"`
	// NewMesh turns on what an upgraded mesh has to ask for: [Network.Egress]. It needs a Level of [LevelNetwork] or above.
	NewMesh bool `json:"newMesh,omitempty"`
}

// Kind implements [Command].
func (RaiseFeatureLevel) Kind() Kind { return KindRaiseFeatureLevel }

func (c RaiseFeatureLevel) apply(m *Machine) Result {
	if c.NewMesh && m.t.level < LevelNetwork {
		m.t.network.Egress = true
	}
	m.t.level = max(m.t.level, c.Level) // Apply has checked the gate
	m.assignPending()
	return Result{OK: true}
}

func (c RaiseFeatureLevel) check(v View, servers []string) Result {
	if c.Level == LevelBase {
		return refused("the mesh cannot be raised to feature level 0")
	}
	if c.NewMesh && c.Level < LevelNetwork {
		return refused("a new mesh needs feature level %d or above", LevelNetwork)
	}
	old := v.NodesBelow(c.Level, servers...)
	if len(old) == 0 {
		return Result{OK: true}
	}
	described := make([]string, len(old))
	for i, name := range old {
		described[i] = name + " (its agent has not registered)"
		if n, ok := v.Node(name); ok {
			version, level := n.Agent()
			described[i] = fmt.Sprintf("%s (version %s, level %d)", name, version, level)
		}
	}
	return refused("not all nodes support feature level %d: %s", c.Level, strings.Join(described, ", ")).
		withHint("upgrade drover on " + strings.Join(old, ", ") + " and restart the agent there; if a host is gone for good: drover node rm NODE")
}

// checkKnown returns an error for a level that this build doesn't understand.
func (l FeatureLevel) checkKnown() error {
	if l > MaxFeatureLevel {
		return fmt.Errorf("it is for feature level %d, and this agent supports up to level %d", l, MaxFeatureLevel)
	}
	return nil
}
