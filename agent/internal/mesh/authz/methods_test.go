package authz

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

const apiPrefix = "/drover.v1."

func procedures() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("drover.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				m := s.Methods().Get(j)
				all[fmt.Sprintf("/%s/%s", s.FullName(), m.Name())] = m
			}
		}
		return true
	})
	return all
}

func TestEveryMethodHasAnEntry(t *testing.T) {
	for procedure := range procedures() {
		_, ok := Methods()[procedure]
		assert.True(t, ok, "add %s to Methods", procedure)
	}
	require.Subset(t, slices.Collect(maps.Keys(procedures())), slices.Collect(maps.Keys(Methods())))
}

func podJSON(namespace, name, spec, container string) string {
	return fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":%q,"namespace":%q},"spec":{%s"containers":[{%s"name":"c","image":"i"}]}}`,
		name, namespace, spec, container)
}

const (
	withHostPath = `"volumes":[{"name":"h","hostPath":{"path":"/"}},{"name":"s","configMap":{"name":"script"}}],`
	inEurope     = `"nodeSelector":{"drover.dev/site":"eu"},`
)

// rolesMesh has the nodes ams and fra at the site eu, nyc at us, and users who are named for their rights.
func rolesMesh(t testing.TB, more ...state.Command) state.View {
	t.Helper()
	digest := state.Digest("sha256:" + strings.Repeat("a", 64))
	commands := []state.Command{state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}}
	for i, n := range []state.Node{{Name: "ams", Site: "eu"}, {Name: "fra", Site: "eu"}, {Name: "nyc", Site: "us"}} {
		n.Addr = netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7400", i))
		n.Version = state.VersionWithLevel("v1", state.LevelTrust)
		commands = append(commands, state.RegisterNode{Node: n})
	}
	commands = append(commands, state.RaiseFeatureLevel{Level: state.LevelTrust})
	for _, p := range [][4]string{
		{"shop", "web", "fra"}, {"bank", "db", "nyc"}, {"shop", "host", "fra", withHostPath}, {"default", "odd.shop", "nyc"},
	} {
		commands = append(commands, state.CreatePod{
			Name: state.QualifiedName(p[0], p[1]), UID: "u-" + p[1], Node: p[2], Manifest: []byte(podJSON(p[0], p[1], p[3], "")),
			Containers: []state.Container{{Name: "c", Layers: []state.Digest{digest}}},
		})
	}
	for name, u := range map[string]state.User{
		"viewer": {Role: state.RoleViewer}, "operator": {Role: state.RoleOperator}, "admin": {Role: state.RoleAdmin}, "revoked": {Role: state.RoleAdmin},
		"shop": {Role: state.RoleOperator, Namespaces: []string{"shop"}}, "default": {Role: state.RoleOperator, Namespaces: []string{"default"}},
		"eu": {Role: state.RoleOperator, Sites: []string{"eu"}}, "eu-admin": {Role: state.RoleAdmin, Sites: []string{"eu"}},
	} {
		u.ID, u.Name, u.Key, u.ByNode, u.Created, u.Expires = name, name, digest, "ams", time.Now(), time.Now().Add(time.Hour)
		commands = append(commands, state.CreateUser{User: u})
	}
	m := state.New()
	for _, c := range append(append(commands, state.RevokeUser{User: "revoked", Reason: "lost"}), more...) {
		r := m.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	return m.View()
}

func messageOf(t testing.TB, d protoreflect.MessageDescriptor, body string) proto.Message {
	t.Helper()
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	require.NoError(t, err)
	m := kind.New().Interface()
	require.NoError(t, protojson.Unmarshal([]byte(body), m))
	return m
}

// admitted returns who may send a request: users, and the plain node fra as a "peer" of ams and through its own "socket".
// It leaves out the admin, who must be admitted.
func admitted(t *testing.T, v state.View, method string, req proto.Message) (who []string) {
	t.Helper()
	calls := map[string]Call{"peer": {Self: "ams", Caller: Caller{Node: "fra"}}, "socket": {Self: "fra", Caller: Caller{Node: "fra", Local: true}}}
	for _, u := range v.Users() {
		calls[u.Name] = Call{Self: "ams", Caller: Caller{User: u.Name, UserID: u.ID}, Trusted: true} // as in an open mesh
	}
	for name, c := range calls {
		c.Message, c.Facts = req, Facts{
			Manifest:    func(data []byte) ([]byte, error) { return data, nil },
			Checkpoints: func(pod string) ([]api.Checkpoint, error) { return []api.Checkpoint{{Pod: pod, Node: "fra"}}, nil },
			DrillPod:    func() string { return c.field("drill_id") },
		}
		switch err := Methods()[apiPrefix+method].Check(v, c); {
		case name == "admin":
			assert.NoError(t, err)
		case err == nil:
			who = append(who, name)
		default:
			assert.Equal(t, api.PermissionDenied, api.AsError(err).Code, "%s: %v", name, err)
		}
	}
	return who
}

func TestWhoMayCall(t *testing.T) {
	v := rolesMesh(t, state.GrantPermit{At: time.Now(), Permit: state.Permit{
		Action: state.PermitRestore, Pod: "odd.shop", UID: "u-odd.shop", Epoch: 1, Node: "fra", Expires: time.Now().Add(time.Hour),
	}}, state.Reserve{Migration: "m1", Pod: "web.shop", Source: "fra", Target: "nyc"})
	for _, c := range [][3]string{
		{"Pods/Get", `{"name":"db.bank"}`, "viewer operator peer socket"},
		{"Pods/Logs", `{"name":"web.shop"}`, "viewer operator shop eu eu-admin socket"},
		{"Pods/Logs", `{"name":"odd.shop"}`, "viewer operator default"},
		{"Archives/ExportVolume", `{"name":"data.shop"}`, "operator shop"},
		{"Archives/ImportVolume", `{"header":{"name":"data.shop"}}`, "operator shop eu eu-admin"},
		{"Archives/ImportVolume", `{"header":{"name":"data","node":"nyc"}}`, "operator default"},
		{"Sleeping/Sleep", `{"name":"web.shop"}`, "operator shop eu eu-admin"},
		{"Sleeping/Wake", `{"name":"web.shop"}`, "operator shop eu eu-admin socket"},
		{"Sleeping/Wake", `{"name":"db.bank"}`, "operator"},
		{"Pods/Stop", `{"name":"db.bank"}`, "operator"},
		{"Pods/Stop", `{"name":"odd.shop"}`, "operator default peer socket"},
		{"Pods/Replicate", `{"name":"web.shop","standby":{"to":"us"}}`, "operator shop"},
		{"Containers/Exec", `{"start":{"pod":"web.shop"}}`, "operator shop eu eu-admin socket"},
		{"Containers/Exec", `{"start":{"pod":"host.shop"}}`, "socket"},
		{"Ports/Forward", `{"target":{"pod":"web.shop","port":80}}`, "operator shop eu eu-admin socket"},
		{"Ports/Forward", `{"target":{"pod":"db.bank","port":80}}`, "operator"},
		{"Workloads/FindPods", `{"object":{"kind":"Service","name":"db.bank"}}`, "viewer operator eu eu-admin peer socket"},
		{"Workloads/ListRevisions", `{"object":{"kind":"Deployment","name":"web.shop"}}`, "viewer operator shop eu eu-admin peer socket"},
		{"Workloads/RestartRollout", `{"object":{"kind":"Deployment","name":"web","namespace":"bank"}}`, "operator eu eu-admin"},
		{"Containers/CopyTo", `{"to":{"pod":"db.bank"}}`, "operator"},
		{"Containers/CopyFrom", `{"pod":"host.shop"}`, "socket"},
		{"Migrations/Migrate", `{"pod":"web.shop","to":"ams"}`, "operator shop eu eu-admin"},
		{"Migrations/Migrate", `{"pod":"web.shop","to":"us"}`, "operator shop"},
		{"Migrations/Migrate", `{"pod":"db.bank","to":"fra"}`, "operator"},
		{"Migrations/Migrate", `{"pod":"m1","follow":true}`, "viewer operator shop eu eu-admin peer socket"},
		{"Migrations/Migrate", `{"pod":"web.shop","to":"ams","group":"g"}`, ""},
		{"Groups/MigrateGroup", `{"pods":["web.shop","host.shop"],"to":"ams"}`, "operator shop eu eu-admin"},
		{"Groups/MigrateGroup", `{"pods":["web.shop","host.shop"],"to":"us"}`, "operator shop"},
		{"Groups/MigrateGroup", `{"pods":["web.shop","db.bank"],"to":"ams"}`, "operator"},
		{"Migrations/Get", `{"id":"m1"}`, "viewer operator shop eu eu-admin peer socket"},
		{"Migrations/Cancel", `{"name":"m1"}`, "operator shop"},
		{"Checkpoints/Create", `{"pod":"db.bank","name":"web.shop"}`, ""},
		{"Checkpoints/Create", `{"pod":"db.bank","name":"db.bank"}`, "operator"},
		{"Checkpoints/Restore", `{"name":"web.shop"}`, "operator shop eu eu-admin"},
		{"Checkpoints/Restore", `{"name":"web.shop","node":"nyc"}`, "operator shop"},
		{"Checkpoints/Restore", `{"name":"removed.shop"}`, ""},
		{"Checkpoints/Export", `{"name":"web.shop"}`, ""},
		{"Checkpoints/Import", `{}`, ""},
		{"Nodes/Cordon", `{"name":"nyc"}`, "operator"},
		{"Nodes/Drain", `{"node":"fra"}`, "operator"},
		{"Nodes/Drain", `{"node":"fra","to":"eu"}`, "operator eu eu-admin"},
		{"SiteDrains/DrainSite", `{"site":"eu"}`, "operator"},
		{"SiteDrains/DrainSite", `{"site":"us","to":"eu"}`, "operator"},
		{"SiteDrains/UndrainSite", `{"site":"eu"}`, "operator eu eu-admin"},
		{"SiteDrains/CancelSiteDrain", `{"site":"us"}`, "operator"},
		{"Nodes/Label", `{"name":"fra"}`, ""},
		{"Taints/TaintNode", `{"name":"fra"}`, "eu-admin"},
		{"Images/Tag", `{}`, "socket"},
		{"Images/Load", `{"header":{"node":"ams"}}`, ""},
		{"Enrolment/CreateToken", `{}`, ""},
		{"Users/CreateUser", `{}`, ""},
		{"Drills/BeginDrill", `{}`, ""},
		{"Drills/HaltDrill", `{}`, "operator shop default eu eu-admin peer socket"},
		{"Drills/InjectFaults", `{"drillId":"web.shop","faults":[{"node":"ams"}]}`, "peer"},
		{"Drills/InjectFaults", `{"drillId":"web.shop","faults":[{"node":"nyc"}]}`, ""},
		{"Drills/InjectFaults", `{"drillId":"db.bank","faults":[{"node":"ams"}]}`, ""},
		{"Objects/DeleteObjects", `{"objects":[{"kind":"Secret","name":"a.shop"},{"kind":"Secret","name":"a.bank"}]}`, "operator eu eu-admin"},
	} {
		req := messageOf(t, procedures()[apiPrefix+c[0]].Input(), c[1])
		assert.ElementsMatch(t, strings.Fields(c[2]), admitted(t, v, c[0], req), "%s %s", c[0], c[1])
	}
}

func TestViewersAndPeersChangeNothing(t *testing.T) {
	v := rolesMesh(t)
	for procedure, d := range procedures() {
		m := Methods()[procedure]
		if m.Effect != Change && d.Name() != "Place" || d.Name() == "HaltDrill" {
			continue
		}
		for _, caller := range []Caller{{UserID: "viewer"}, {Node: "fra"}} {
			err := m.Check(v, Call{Self: "ams", Caller: caller, Message: messageOf(t, d.Input(), "{}"), Facts: Facts{DrillPod: func() string { return "" }}})
			assert.ErrorContains(t, err, "permission denied", "%s by %v", procedure, caller)
		}
	}
}

func TestManifestsGiveNoMoreRights(t *testing.T) {
	v := rolesMesh(t, state.ChangeObjects{Put: []state.Object{
		{Kind: state.ObjectPod, Namespace: "shop", Name: "taken", UID: "o1", Manifest: []byte(podJSON("shop", "taken", "", ""))},
	}})
	apply := func(data string) []string {
		return admitted(t, v, "Objects/ApplyObjects", &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{{Name: "f", Data: []byte(data)}}})
	}
	for data, want := range map[string]string{
		podJSON("shop", "p", "", ""):           "operator shop",
		podJSON("shop", "p", inEurope, ""):     "operator shop eu eu-admin",
		podJSON("default", "p.shop", "", ""):   "operator",
		podJSON("shop", "p", withHostPath, ""): "",

		podJSON("default", "p", `"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"data.bank"}}],`, ""): "operator",
		podJSON("shop", "p", "", `"securityContext":{"capabilities":{"add":["NET_BIND_SERVICE"]}},`):               "operator shop",
		podJSON("shop", "p", "", `"securityContext":{"capabilities":{"add":["SYS_ADMIN"]}},`):                      "",
		podJSON("shop", "p", `"securityContext":{"seccompProfile":{"type":"Unconfined"}},`, ""):                    "",
		podJSON("shop", "p", "", `"ports":[{"containerPort":22,"hostPort":22}],`):                                  "",
	} {
		assert.ElementsMatch(t, strings.Fields(want), admitted(t, v, "Pods/Run", &droverv1.RunRequest{Manifest: []byte(data)}), data)
		assert.ElementsMatch(t, strings.Fields(want), apply(data), data)
	}
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"namespace":"shop","name":%q}}`
	const job = `{"apiVersion":"batch/v1","kind":"Job","metadata":{"name":"j"},
		"spec":{"template":{"spec":{%s"restartPolicy":"Never","containers":[{"name":"c","image":"i"}]}}}}`
	const service = `{"apiVersion":"v1","kind":"Service","metadata":{"name":"s"},"spec":{%s"type":"LoadBalancer","selector":{"a":"b"},"ports":[{"port":80}]}}`
	for data, want := range map[string]string{
		podJSON("shop", "taken", inEurope, ""):                "operator shop",
		podJSON("shop", "web", inEurope, ""):                  "operator shop eu eu-admin",
		podJSON("bank", "db", inEurope, ""):                   "operator", // it would replace a pod at us
		podJSON("shop", "host", inEurope, ""):                 "",
		fmt.Sprintf(configMap, "unused"):                      "operator shop eu eu-admin",
		fmt.Sprintf(configMap, "script"):                      "",
		fmt.Sprintf(job, ""):                                  "operator default",
		fmt.Sprintf(job, withHostPath):                        "",
		fmt.Sprintf(service, ""):                              "operator default",
		fmt.Sprintf(service, `"loadBalancerIP":"192.0.2.1",`): "",
	} {
		assert.ElementsMatch(t, strings.Fields(want), apply(data), data)
	}
}

func TestListsAreFiltered(t *testing.T) {
	v := rolesMesh(t)
	const named, moved, event = `{"name":"POD"}`, `{"pod":"POD","from":"NODE"}`, `{"kind":"pod","name":"POD","node":"NODE"}`
	for _, c := range [][3]string{
		{"Pods/List", "pods", named}, {"Usage/TopPods", "pods", named}, {"Nodes/Get", "pods", named}, {"Nodes/Get", "drained", `"POD"`},
		{"Nodes/Get", "moves", moved}, {"Mesh/Status", "migrations", moved}, {"Migrations/List", "migrations", moved},
		{"Events/ListMoves", "moves", moved}, {"Events/List", "events", event}, {"Events/Watch", "events", event},
		{"Checkpoints/List", "checkpoints", `{"pod":"POD","node":"NODE"}`}, {"Volumes/ListKept", "pods", `{"pod":"POD","node":"NODE"}`},
		{"Topology/GetTopology", "pods", named}, {"Topology/GetTopology", "traffic", `{"pod":"POD"}`},
		{"Topology/GetTopology", "traffic", `{"pod":"web.shop","peer":"POD"}`},
		{"Objects/ListObjects", "objects", `{"object":{"kind":"Pod","name":"POD"}}`}, {"Mesh/Status", "unhealthy", `{"kind":"Pod","name":"POD"}`},
	} {
		item := func(pod, node string) string { return strings.NewReplacer("POD", pod, "NODE", node).Replace(c[2]) }
		for _, name := range []string{"shop", "eu", "viewer"} {
			resp := messageOf(t, procedures()[apiPrefix+c[0]].Output(), fmt.Sprintf(`{%q:[%s,%s]}`, c[1], item("web.shop", "fra"), item("db.bank", "nyc")))
			u, _ := v.User(name)
			Filter(v, u, resp)
			assert.Contains(t, protojson.Format(resp), "web.shop", "%s for %s", c[0], name)
			assert.Equal(t, name == "viewer", strings.Contains(protojson.Format(resp), "db.bank"), "%s for %s", c[0], name)
		}
	}
}

func TestAUserWithLimitsSeesOnlyTheirOwnProblems(t *testing.T) {
	v := rolesMesh(t)
	status := &droverv1.StatusResponse{Problems: []string{"node nyc is dead", "ours", "theirs"}, Unhealthy: []*droverv1.UnhealthyObject{
		{Kind: "Deployment", Namespace: "bank", Name: "db", Message: "theirs"}, {Kind: "Service", Namespace: "shop", Name: "web", Message: "ours"},
	}}
	u, _ := v.User("shop")
	Filter(v, u, status)
	assert.Equal(t, []string{"ours"}, status.GetProblems())
}

func TestNamesHoldNoSecret(t *testing.T) {
	v := rolesMesh(t)
	for _, c := range [][3]string{
		{"Containers/Exec", `{"start":{"pod":"web","command":["secret"]}}`, "pod web"},
		{"Images/Pull", `{"reference":"me:secret@example.com/i","node":"ams","credentials":{"password":"secret"}}`, "node ams"},
		{"Enrolment/RevokeToken", `{"id":"secret"}`, ""},
		{"Migrations/Migrate", `{"pod":"web","to":"us","dryRun":true}`, "pod web, to us, dry run"},
	} {
		assert.Equal(t, c[2], Call{Message: messageOf(t, procedures()[apiPrefix+c[0]].Input(), c[1])}.Names(v, nil))
	}
}

func BenchmarkUserMove(b *testing.B) {
	v, m := rolesMesh(b), Methods()[apiPrefix+"Migrations/Migrate"]
	c := Call{Caller: Caller{UserID: "shop"}, Message: &droverv1.MigrateRequest{Pod: "web.shop", To: "ams"}}
	for b.Loop() {
		require.NoError(b, m.Check(v, c))
	}
}
