package state

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func everyCommand() []Command {
	return []Command{
		RegisterNode{Node{
			Name: "ams", Site: "amsterdam", Addr: netip.MustParseAddrPort("10.77.1.1:7400"),
			Gossip: netip.MustParseAddrPort("[fd00::1]:7946"), Arch: "amd64", Version: "0.1 <dev>", Server: true,
			Capacity: Resources{CPU: 4000, Memory: 8 << 30}, CRIU: "4.2.1", Kernel: "6.12.0", CPUFlags: []string{"avx", "avx2"},
			Configured: map[string]string{"disk": "ssd"},
		}},
		ForgetNode{"ams", true, time.Unix(1, 0).UTC(), true, true},
		CreateToken{"t-1", testImage, true, "ams", 1, time.Unix(1, 0).UTC(), time.Unix(2, 0).UTC(), Maker{Node: "ams"}},
		UseToken{"t-1", testImage, "ams", testImage, time.Unix(1, 0).UTC(), LevelUpgrades, false},
		RaiseFeatureLevel{Level: LevelUpgrades},
		RecordWarnings{"m-1", "one\ntwo"},
		JoinCluster{"ams", testKubernetesNode("east", "10.244.0.0/16")},
		testAdoption("web.default.east", "u-1", "10.244.1.5"),
		DescribePod{"u-1", 2, KubernetesPod{"default", "web", []string{"east", "west"}, true}},
		RevokeToken{"t-1", "why"},
		CreateUser{User{ID: "u-1", Name: "ann", Key: testImage, Role: RoleViewer, Sites: []string{"ams"}, Created: time.Unix(1, 0).UTC(), Expires: time.Unix(2, 0).UTC()}},
		RevokeUser{"ann", "why"},
		LabelNode{"ams", map[string]string{"disk": "ssd"}, []string{"rack"}, true},
		SetAlarm{"ams", Alarm{FromWatch, "memory", "why", time.Unix(1, 0).UTC(), time.Unix(2, 0).UTC(), true, []string{"u-1"}}, true},
		Evacuate{"ams", true},
		Protect{"u-1", true},
		TaintNode{"ams", []Taint{{"gpu", "a100", NoSchedule}}, []Taint{{Key: "old"}}, true},
		SetNetwork{Network{netip.MustParsePrefix("10.96.0.0/12"), prefixes("192.0.2.0/28"), true, []netip.Prefix{}, netip.Prefix{}}},
		SetTrust{Strict: true},
		RotateKey{Purpose: KeyGossip},
		AdvanceRotation{Purpose: KeyGossip, Step: 1},
		ReportKeys{Node: "ams", Purpose: KeyGossip, Step: 1},
		ReportReadiness{"ams", []Readiness{{"u-1", 1, true}}},
		CordonNode{"ams", true},
		SetMesh{netip.MustParsePrefix("10.88.0.0/16"), netip.MustParsePrefix("fd00:10:88::/64"), "mesh-1", WireGuard, netip.Prefix{}},
		CreatePod{"redis", "u-1", json.RawMessage(`{"kind":"Pod","a":"<&>"}`), testContainers, Needs{CPU: 500, Selector: map[string]string{"disk": "ssd"}}, "ams", time.Unix(1, 5).UTC(), FailoverStandby, &Standby{Every: time.Second, CommitsOutput: true}, IPv4, "c-1", time.Unix(1, 0).UTC(), netip.MustParseAddr("10.88.0.2"), ObjectVersion{"o-1", 1}},
		ChangeObjects{
			[]ObjectRef{{ObjectKey{ObjectJob, "shop", "old"}, "o-2", 3}},
			[]Object{{Kind: ObjectSecret, Namespace: "shop", Name: "db", UID: "o-1", Manifest: json.RawMessage(`{}`)}},
			[]StatusChange{{ObjectKey{ObjectSecret, "shop", "db"}, "o-1", ObjectStatus{Reason: "why"}, time.Unix(7, 0).UTC()}},
			true,
		},
		ReplacePod{"redis", "u-1", ObjectVersion{"o-1", 2}},
		UpdatePod{"redis", "u-1", ObjectVersion{"o-1", 2}, json.RawMessage(`{}`)},
		MarkDeleting{"redis", "u-1"},
		StopPod{"redis", "u-1", true, "why", 1},
		NameImage{Build{"docker.io/library/redis:7", "amd64", testImage, testImage, "ams"}, true},
		ForgetImage{Build{"docker.io/library/redis:7", "amd64", testImage, testImage, "ams"}},
		DeletePod{"redis", "u-1"},
		DeleteVolume{"data", "ams"},
		RecordRebalance{Moves: []RebalancedMove{{Pod: "redis", From: "ams", To: "fra", At: time.Unix(1, 0).UTC(), Bytes: 1, Failed: true}}},
		BeginColdMove{"c-1", "ams", "fra", "u-1", 1, "data"},
		EndColdMove{"c-1", true},
		ForgetColdMove{"c-1", "ams"},
		UseCopy{"left-1-data", "old"},
		DisruptPod{"web", "u1", []string{"u2"}},
		ImportVolume{"data", "ams", "import-1"},
		ReportSleep{"ams", "u-1", 1, &Sleep{time.Unix(1, 0).UTC(), true, true, true}},
		DeleteCopy{"left-1-data"},
		ReportCopy{"left-1-data", "ams", 1, true, true, "old"},
		FailoverUpdate{"redis", "u-1", "ams", 3, time.Unix(1, 5).UTC()},
		CreateGroup{Group: "g1", Pods: []string{"redis", "web"}},
		AdvanceMember{Migration: "m1", Node: "ams", Stage: MemberReady},
		AbortGroup{Group: "g1", Reason: "cancelled"},
		GrantPermit{Permit: Permit{Action: PermitMove, Pod: "redis", Node: "ams", UID: "u1", Epoch: 1, To: "fra"}},
		Reserve{Migration: "m-1", Pod: "redis", Source: "ams", Target: "fra", Epoch: 1},
		Arm{"m-1", "fra"},
		Disarm{"m-1", "fra", 3, time.Unix(1, 5).UTC(), "why"},
		Activate{"m-1", "fra", 2},
		Abort{Migration: "m-1", Reason: "why", UID: "u-1", Epoch: 2},
		Return{Migration: "m-1", Node: "fra", Reason: "why", Ran: true, At: time.Unix(7, 0).UTC()},
		Complete{"m-1", "fra"},
		Reign{"ams", 3, 6 * time.Second, true},
		Failover{"u-1", 1, "ams", "fra", "s-1", 3, time.Unix(1, 5).UTC(), "why"},
		AbortAndFailover{"m-1", "u-1", 2, "fra", "ams", "s-1", true, 3, time.Unix(1, 5).UTC(), "why"},
		StartOver{"u-1", "ams", 1, time.Unix(1, 5).UTC(), "why", true},
		Replicate{"u-1", &Standby{To: "fra", Every: time.Minute}},
		KeepStandby{"u-1", 1, "ams", "fra", "s-1", time.Unix(1, 5).UTC(), time.Second, 1},
		DropStandby{"u-1", "fra", "s-1"},
		RestorePod{"u-1", 1, "ams", "fra", "c-1", time.Unix(1, 5).UTC(), time.Unix(2, 5).UTC(), &Successor{"u-2", testContainers, netip.MustParseAddr("10.88.0.2")}},
	}
}

func TestEveryCommandSurvivesTheCodec(t *testing.T) {
	for _, want := range everyCommand() {
		data, err := Encode("p-1", want)
		require.NoError(t, err)
		id, got, err := Decode(data)
		require.NoError(t, err, "%s", data)
		require.Equal(t, "p-1", id)
		require.Equal(t, want, got)
	}
}

func TestDecodeRefuses(t *testing.T) {
	for name, data := range map[string]string{
		"nothing":                  ``,
		"garbage":                  "\x00\xff",
		"null":                     `null`,
		"no ID":                    `{"kind":"ForgetNode","body":{"name":"ams"}}`,
		"ID that is a path":        `{"id":"../x","kind":"ForgetNode","body":{"name":"ams"}}`,
		"unknown kind":             `{"id":"p","kind":"Format","body":{}}`,
		"unknown feature level":    `{"id":"p","kind":"RaiseFeatureLevel","body":{"level":4000000000}}`,
		"no body":                  `{"id":"p","kind":"ForgetNode"}`,
		"unknown field":            `{"id":"p","kind":"ForgetNode","body":{"name":"ams","force":true}}`,
		"unknown envelope field":   `{"id":"p","kind":"ForgetNode","body":{"name":"ams"},"sudo":1}`,
		"something after":          `{"id":"p","kind":"ForgetNode","body":{"name":"ams"}} {}`,
		"cut":                      `{"id":"p","kind":"ForgetNode","body":{"name":"a`,
		"negative epoch":           `{"id":"p","kind":"Activate","body":{"migration":"m","node":"n","epoch":-1}}`,
		"epoch beyond 64 bits":     `{"id":"p","kind":"Activate","body":{"migration":"m","node":"n","epoch":18446744073709551616}}`,
		"prefix that is no prefix": `{"id":"p","kind":"SetMesh","body":{"podCIDR":"10.88.0.0"}}`,
		"larger than the limit":    `{"id":"p","kind":"ForgetNode","body":{"name":"` + strings.Repeat("a", MaxCommand) + `"}}`,
	} {
		_, _, err := Decode([]byte(data))
		require.Error(t, err, name)
	}
}

func TestEncodeRefusesWhatDecodeWould(t *testing.T) {
	_, err := Encode("p", CreatePod{Manifest: json.RawMessage(`{"a":"` + strings.Repeat("a", MaxCommand) + `"}`)})
	require.ErrorContains(t, err, "limit")
	_, err = Encode("", ForgetNode{Name: "ams"})
	require.ErrorContains(t, err, "empty")
	_, err = Encode("p", CreatePod{Manifest: json.RawMessage(`{`)})
	require.Error(t, err)
}

// FuzzDecode feeds the codec, and the machine with what gets through: whatever it is, nothing breaks, an
// invariant neither, and the state can be written down and read back.
func FuzzDecode(f *testing.F) {
	for _, c := range everyCommand() {
		data, err := Encode("p-1", c)
		require.NoError(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		id, c, err := Decode(data)
		if err != nil {
			return
		}
		again, err := Encode(id, c)
		if err != nil {
			return // a body that grows beyond the limit when its text is escaped
		}
		if _, c2, err := Decode(again); err != nil {
			t.Fatalf("%q became %q: %v", data, again, err)
		} else if once, _ := Encode(id, c2); string(once) != string(again) {
			t.Fatalf("%q became %q, then %q", data, again, once)
		}
		m := New()
		m.Apply(SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
		m.Apply(RegisterNode{Node{Name: "ams", Site: "a"}})
		m.Apply(RegisterNode{Node{Name: "fra", Site: "f"}})
		m.Apply(CreatePod{Name: "p", UID: "u", Node: "ams", Containers: testContainers, Manifest: json.RawMessage(`{}`), Failover: FailoverRestart})
		m.Apply(Reign{Server: "ams", Term: 3})
		m.Apply(Reserve{Migration: "m-1", Pod: "p", Source: "ams", Target: "fra", Epoch: 0})
		w := newWatcher()
		if err := w.check(m.View()); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			m.ApplyOnce(id, c)
			if err := w.check(m.View()); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := restored(m); err != nil {
			t.Fatal(err)
		}
	})
}
