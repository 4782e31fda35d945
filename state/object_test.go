package state

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state/internal/table"
)

// objectMesh returns a mesh at LevelObjects without pods. Its nodes are ams and fra at site eu, and nyc at site us.
func objectMesh(t *testing.T, cidr string) *Machine {
	m := New()
	must(t, m, SetMesh{PodCIDR: netip.MustParsePrefix(cidr), PodCIDR6: netip.MustParsePrefix("fd00::/64")})
	for name, site := range map[string]string{"ams": "eu", "fra": "eu", "nyc": "us"} {
		must(t, m, RegisterNode{Node{Name: name, Site: site, Version: VersionWithLevel("v1", LevelObjects)}})
	}
	must(t, m, RaiseFeatureLevel{Level: LevelObjects})
	return m
}

func newObject(kind ObjectKind, namespace, name string) Object {
	return Object{Kind: kind, Namespace: namespace, Name: name, UID: "o-" + name, Manifest: json.RawMessage(`{"a": 1}`)}
}

func putObjects(objects ...Object) ChangeObjects { return ChangeObjects{Put: objects} }

func deletion(o Object) ChangeObjects { return ChangeObjects{Delete: []ObjectRef{{Key: o.Key()}}} }

func stored(t *testing.T, m *Machine, o Object) Object {
	t.Helper()
	must(t, m, putObjects(o))
	o, _ = m.View().Object(o.Key())
	return o
}

func creation(name, node string) CreatePod {
	return CreatePod{Name: name, UID: name, Node: node, Containers: testContainers, Manifest: json.RawMessage(`{}`)}
}

func refuses(t *testing.T, m *Machine, c Command, reason string) {
	t.Helper()
	before := m.View()
	require.Contains(t, m.Apply(c).Reason, reason)
	require.True(t, sameRecords(before, m.View()), "a refusal changed the state")
}

func reopened(t *testing.T, m *Machine) *Machine {
	t.Helper()
	m, err := restored(m)
	require.NoError(t, err)
	return m
}

func TestAnObjectChangesOnlyFromTheGenerationThatWasRead(t *testing.T) {
	m, fresh := objectMesh(t, "10.88.0.0/16"), newObject(ObjectJob, "shop", "sum")
	o := stored(t, m, fresh)
	require.Equal(t, o, stored(t, m, o), "the same manifest changes nothing")
	refuses(t, m, putObjects(fresh), "Job sum.shop was changed by another request")

	must(t, m, ChangeObjects{Status: []StatusChange{{Key: o.Key(), UID: o.UID, Status: ObjectStatus{Ready: 2}}, {Key: o.Key(), UID: "older", Status: ObjectStatus{Ready: 9}}}})
	o.Manifest = json.RawMessage(`{"a":2}`)
	next := stored(t, m, o)
	require.EqualValues(t, 2, next.Generation)
	require.Equal(t, 2, next.Status.Ready)
	refuses(t, m, putObjects(o), "changed by another request")
	refuses(t, m, ChangeObjects{Delete: []ObjectRef{{o.Key(), o.UID, 1}}}, "changed by another request")
	must(t, m, ChangeObjects{Delete: []ObjectRef{{Key: o.Key(), UID: "older"}}})
	require.Equal(t, []Object{next}, reopened(t, m).View().Objects(ObjectJob))

	must(t, m, deletion(o))
	refuses(t, m, putObjects(next), "changed by another request")
	require.Empty(t, m.View().Objects(ObjectJob))
}

func TestOneBadObjectRefusesItsBatch(t *testing.T) {
	m, good := objectMesh(t, "10.88.0.0/16"), newObject(ObjectPod, "shop", "web")
	for reason, spoil := range map[string]func(*Object){
		"is not known":                  func(o *Object) { o.Kind = "Ingress" },
		"the namespace is empty":        func(o *Object) { o.Namespace = "" },
		"must not contain a dot":        func(o *Object) { o.Namespace = "a.b" },
		`"a\nb" may have`:               func(o *Object) { o.Name = "a\nb" },
		"name with its namespace":       func(o *Object) { o.Name = strings.Repeat("a", maxName) },
		"would both be called web.shop": func(o *Object) { o.Namespace, o.Name = DefaultNamespace, "web.shop" },
		"not a JSON object":             func(o *Object) { o.Manifest = json.RawMessage(`[]`) },
		"more than the limit":           func(o *Object) { o.Manifest = make([]byte, MaxObject+1) },
		"years 0 to 9999":               func(o *Object) { o.Status.Started = time.Unix(1<<40, 0) },
		"does not exist":                func(o *Object) { o.Owner = ObjectKey{ObjectJob, "shop", "gone"} },
		"can't own":                     func(o *Object) { o.Owner = good.Key() },
	} {
		bad := newObject(ObjectPod, "shop", "db")
		spoil(&bad)
		refuses(t, m, putObjects(good, bad), reason)
	}
	must(t, m, putObjects(good, newObject(ObjectPod, DefaultNamespace, "web"), newObject(ObjectPod, DefaultNamespace, "web.default")))
}

func TestBatchesFitTheLog(t *testing.T) {
	m, long := objectMesh(t, "10.88.0.0/16"), strings.Repeat("a", 240)
	var all ChangeObjects
	for i := range 600 {
		o := newObject(ObjectConfigMap, long, fmt.Sprint(long, i))
		if i%300 == 7 {
			o.Manifest = json.RawMessage(`{"a":"` + strings.Repeat("<", MaxObject-8) + `"}`)
		}
		all.Put = append(all.Put, o)
		all.Status = append(all.Status, StatusChange{Key: o.Key(), UID: o.UID, Status: ObjectStatus{Reason: strings.Repeat("\x01", 2*maxReason)}})
	}
	tried, r := m.View().Try(all)
	require.True(t, r.OK, r.Reason)
	require.Empty(t, m.View().Objects(""))
	for _, batch := range all.Batches() {
		_, err := Encode("p", batch)
		require.NoError(t, err)
		must(t, m, batch)
	}
	require.Len(t, tried.Objects(""), 600)
	require.Equal(t, tried.Objects(""), m.View().Objects(""))
}

// ownedPod stores a workload and its Pod object, and returns the command that places the pod on ams.
func ownedPod(t *testing.T, m *Machine, kind ObjectKind) (Object, CreatePod) {
	owner, o := stored(t, m, newObject(kind, "shop", "web")), newObject(ObjectPod, "shop", "web-0")
	o.Owner = owner.Key()
	c := creation("web-0.shop", "ams")
	c.Object = stored(t, m, o).Version()
	return owner, c
}

func TestDeletingAWorkloadRemovesItsPods(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	owner, c := ownedPod(t, m, ObjectDeployment)
	must(t, m, c)
	m = reopened(t, m)
	must(t, m, deletion(owner))
	require.Empty(t, m.View().Objects(""))
	require.True(t, m.View().Pods()[0].Deleting)
	must(t, m, DeletePod{c.Name, c.UID})
	refuses(t, m, c, "was changed or deleted")
}

func TestADaemonBelongsToItsNode(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	_, c := ownedPod(t, m, ObjectDaemonSet)
	must(t, m, CordonNode{"ams", true})
	must(t, m, c)
	refuses(t, m, Reserve{Migration: "m-1", Pod: c.Name, Source: "ams", Target: "fra", Epoch: 0}, "it belongs to DaemonSet web.shop")
	must(t, m, ForgetNode{Name: "ams"})
	require.Empty(t, m.View().Pods())
}

func TestAReplacedPodKeepsItsAddressesAndVolumes(t *testing.T) {
	m, c := objectMesh(t, "10.88.0.0/29"), creation("db", "ams")
	c.Needs.Volumes = []string{"data"}
	old := must(t, m, c).Pod
	refuses(t, m, ReplacePod{Name: "db", UID: "db"}, "was changed or deleted")
	c.UID, c.Object = "next", stored(t, m, newObject(ObjectPod, DefaultNamespace, "db")).Version()
	must(t, m, Reserve{Migration: "m-1", Pod: "db", Source: "ams", Target: "fra", Epoch: 0})
	refuses(t, m, ReplacePod{"db", "db", c.Object}, "is moving")
	must(t, m, Abort{Migration: "m-1"})
	require.Equal(t, "ams", Schedule(m.View().WithoutPod("db"), Request{Needs: c.Needs}).Node)
	require.True(t, must(t, m, ReplacePod{"db", "db", c.Object}).Pod.Deleting)
	must(t, m, DeletePod{"db", "db"})

	m = reopened(t, m)
	for i := range 4 {
		must(t, m, creation(fmt.Sprint("p", i), "fra"))
	}
	refuses(t, m, creation("late", "fra"), "no address is left")
	must(t, m, CordonNode{"ams", true})
	require.Equal(t, old.Addrs(), must(t, m, c).Pod.Addrs())
	require.Equal(t, []Volume{{"data", "ams", "next"}}, m.View().Volumes())
}

func TestFreedAddressesAreUsedLast(t *testing.T) {
	cycle := func(m *Machine) netip.Addr {
		addr := must(t, m, creation("p", "ams")).Pod.Addr
		must(t, m, DeletePod{"p", "p"})
		return addr
	}
	m := objectMesh(t, "10.88.0.0/29")
	for _, want := range []byte{2, 3, 4, 5, 6, 2, 3} {
		require.Equal(t, want, cycle(m).As4()[3])
		m = reopened(t, m)
	}
	restore := creation("restored", "ams")
	restore.Checkpoint, restore.Addr = "noon", netip.MustParseAddr("10.88.0.4")
	must(t, m, restore)
	require.Equal(t, "10.88.0.5", cycle(m).String())

	m = objectMesh(t, "10.88.0.0/16")
	first := cycle(m)
	for range maxFreed {
		require.NotEqual(t, first, cycle(m))
	}
	require.Equal(t, first, cycle(m), "the queue is bounded")

	m = small(t)
	first = cycle(m)
	require.Equal(t, first, cycle(m), "below the level, old and new servers must agree")
}

// A server that restores a snapshot after every command must agree with one that never does, and no address is shared or lost.
func TestAddressesUnderRandomCommands(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	m, twin := objectMesh(t, "10.88.0.0/29"), objectMesh(t, "10.88.0.0/29")
	for range 1500 {
		name := fmt.Sprint("p", random.IntN(7))
		o, create := newObject(ObjectPod, DefaultNamespace, name), creation(name, "ams")
		create.Family = []IPFamily{"", IPv4, IPv6}[random.IntN(3)]
		restore := create
		restore.Checkpoint, restore.Addr = "noon", netip.AddrFrom4([4]byte{10, 88, 0, byte(2 + random.IntN(5))})
		c := []Command{putObjects(o), deletion(o), create, restore, DeletePod{name, name}}[random.IntN(5)]
		require.Equal(t, m.Apply(c), twin.Apply(c))
		twin = reopened(t, twin)
		require.Equal(t, table.Len(m.t.pods)+table.Len(m.t.held)+table.Len(m.t.freed), table.Len(m.t.podByAddr))
		for pod := range table.All(m.t.held) {
			_, desired := m.View().ObjectNamed(ObjectPod, pod)
			require.True(t, desired && !table.Has(m.t.pods, pod))
		}
	}
}
