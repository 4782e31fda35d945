package state

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestATokenEndsWithItsMakerAndWithTheCA(t *testing.T) {
	now, hash := time.Unix(1000, 0), Digest("sha256:"+strings.Repeat("a", 64))
	rotateCA := []Command{RotateKey{Purpose: KeyCA}, AdvanceRotation{Purpose: KeyCA, Old: hash, New: hash}}
	for step := range uint64(3) {
		rotateCA = append(rotateCA, AdvanceRotation{Purpose: KeyCA, Step: step + 1})
	}
	for reason, c := range map[string]struct {
		by    Maker
		then  []Command
		after time.Duration
	}{
		"":                        {by: Maker{Node: "ams"}, then: []Command{ForgetNode{Name: "fra"}}},
		"node fra, which made it": {by: Maker{Node: "fra"}, then: []Command{ForgetNode{Name: "fra"}}},
		"user ann, who made it":   {by: Maker{UserID: "u1"}, then: []Command{ForgetNode{Name: "fra"}}},
		"no longer valid":         {by: Maker{UserID: "u1"}, after: time.Minute},
		"is rotating its CA":      {then: rotateCA[:2]},
		"the CA was rotated":      {then: rotateCA},
	} {
		m, version := New(), VersionWithLevel("v1", LevelTrust)
		for _, command := range append([]Command{
			SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")},
			RegisterNode{Node: Node{Name: "ams", Site: "ams", Enrols: true, Version: version}},
			RegisterNode{Node: Node{Name: "fra", Site: "fra", Version: version}},
			RaiseFeatureLevel{Level: LevelTrust},
			CreateUser{User: User{ID: "u1", Name: "ann", Key: hash, Role: RoleAdmin, Created: now, Expires: now.Add(time.Minute), ByNode: "fra"}},
			CreateToken{ID: "t1", Hash: hash, Uses: 1, Created: now, Expires: now.Add(time.Hour), Maker: c.by},
		}, c.then...) {
			r := m.Apply(command)
			require.True(t, r.OK, r.Reason)
		}
		var stored bytes.Buffer
		require.NoError(t, m.Snapshot(&stored))
		require.NoError(t, m.Restore(&stored))
		r := m.Apply(UseToken{ID: "t1", Hash: hash, Node: "sin", Key: hash, At: now.Add(c.after), FeatureLevel: LevelTrust})
		require.Equal(t, reason == "", r.OK, "%s: %s", reason, r.Reason)
		require.Contains(t, r.Reason, reason)
	}
}
