package backup

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

type answers map[string]fakeMesh

func planOf(t *testing.T, a *Archive, nodes answers, lost ...string) (*Plan, error) {
	t.Helper()
	s := survey{archive: a, lost: lost, ask: func(_ context.Context, node string, _ contact) (*droverv1.LastState, error) {
		m, ok := nodes[node]
		if !ok {
			return nil, errors.New("no answer")
		}
		snapshot, err := snapshotOf(m.view)
		return &droverv1.LastState{Snapshot: snapshot, Generation: m.generation, Leader: m.leader}, err
	}}
	if err := s.run(t.Context()); err != nil {
		return nil, err
	}
	return s.plan()
}

// padded makes a state look newer than the true one.
func padded(t *testing.T, v state.View) state.View {
	t.Helper()
	return after(t, v, slices.Repeat([]state.Command{state.CordonNode{Name: "ams"}}, 20)...)
}

func TestARestoreWaitsForEveryNode(t *testing.T) {
	v := prod(t)
	a := archiveOf(t, v)
	for why, c := range map[string]struct {
		nodes answers
		node  string
	}{
		"according to the backup": {answers{"fra": {view: v}}, "nyc"},
		"according to fra":        {answers{"fra": {view: after(t, v, register("sin", 4))}, "nyc": {view: v}}, "sin"},
		"still has the leader":    {answers{"fra": {view: v}, "nyc": {view: v, leader: "ams"}}, "nyc"},
		"was removed":             {answers{"fra": {view: after(t, v, state.ForgetNode{Name: "nyc"})}, "nyc": {view: padded(t, v)}}, "nyc"},
		"no mesh can have":        {answers{"fra": {view: v}, "nyc": {view: v, generation: 1<<64 - 1}}, "nyc"},
		"no answer":               {answers{"nyc": {view: v}}, "fra"},
	} {
		t.Run(why, func(t *testing.T) {
			_, err := planOf(t, a, c.nodes)
			var e *api.Error
			require.ErrorAs(t, err, &e)
			require.Len(t, e.Violations, 1)
			require.Equal(t, c.node, e.Violations[0].Field)
			require.Contains(t, e.Violations[0].Why, why)

			p, err := planOf(t, a, c.nodes, c.node)
			require.NoError(t, err)
			require.NotEmpty(t, p.rebuild.View().Revoked(c.node, 0))
			require.True(t, p.rebuild.View().Owns("fra", "u-db", 1), "the pod of a lost node is left to failover")
		})
	}
	_, err := planOf(t, a, nil, "fra", "nyc", "typo")
	require.ErrorContains(t, err, `"typo" is not another node`)
	_, err = planOf(t, a, answers{"fra": {view: after(t, v, state.ForgetNode{Name: "ams"})}}, "nyc")
	require.ErrorContains(t, err, "has since been removed")
	_, err = planOf(t, a, answers{"ams": {view: v, leader: "ams"}}, "fra", "nyc")
	require.ErrorContains(t, err, "ams is running")
	p, err := planOf(t, a, answers{"fra": {}}, "nyc")
	require.NoError(t, err)
	require.NotEmpty(t, p.Accept, "a node without state needs a review in an open mesh too")
}

func TestARestoreContinuesFromTheNewestState(t *testing.T) {
	a := archiveOf(t, prod(t))
	gossip := transport.SharedKey{Purpose: state.KeyGossip, Secret: bytes.Repeat([]byte{7}, 32)}
	older := after(t, a.View, createPod("web", "fra", "{}"), createUser("bob"))
	newest := after(t, older, slices.Concat(moveToNYC, rotate(state.KeyGossip, gossip.ID()))...)
	p, err := planOf(t, a, answers{"fra": {view: newest}, "nyc": {view: older, generation: 3}})
	require.NoError(t, err)
	require.Equal(t, []string{"fra"}, p.From)
	require.Empty(t, p.Accept)

	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	identityDir, quorumDir := t.TempDir(), t.TempDir()
	p.gossipKeys = [][]byte{make([]byte, 32), gossip.Secret}
	require.NoError(t, Restore{Archive: a, Key: key, Now: time.Now()}.Install(p, identityDir, quorumDir, quiet))
	got, err := quorum.Inspect(quorumDir, quiet)
	require.NoError(t, err)
	require.Equal(t, []string{"ams"}, got.Servers)
	require.EqualValues(t, 4, got.Era)
	require.Equal(t, newest.Pods(), got.View.Pods())
	require.Len(t, got.View.Users(), 2)
	require.True(t, got.View.NewerThan(newest))

	identity, err := transport.LoadIdentity(identityDir)
	require.NoError(t, err)
	require.Equal(t, gossip.Secret, identity.GossipKey)
	require.Empty(t, got.View.Revoked("ams", identity.Generation))
	require.NotEmpty(t, got.View.Revoked("ams", 0), "the old host stays out")
	require.ErrorContains(t, quorum.Seed(quorumDir, "ams", newest, 0, quiet), "already has one")
}

func putSecret(manifest string, generation uint64) state.Command {
	return state.ChangeObjects{Put: []state.Object{{
		Kind: state.ObjectSecret, Namespace: "default", Name: "password", UID: "s-1", Generation: generation, Manifest: []byte(manifest),
	}}}
}

func TestANodeOfAStrictMeshGainsNothingUnnoticed(t *testing.T) {
	a := archiveOf(t, prod(t, state.SetTrust{Strict: true}, putSecret("{}", 0)))
	honest := after(t, a.View, state.RevokeUser{User: "ann"})
	forged := after(t, after(t, padded(t, a.View), moveToNYC...),
		createPod("spy", "nyc", `{"spec":{"volumes":[{"secret":{"secretName":"\u0070assword"}}]}}`), createUser("eve"), state.SetTrust{})
	nodes := answers{"fra": {view: honest}, "nyc": {view: forged}}
	p, err := planOf(t, a, nodes)
	require.NoError(t, err)
	require.NotEmpty(t, p.Accept)
	require.Equal(t, []string{"nyc"}, p.From)
	require.Equal(t, []string{"fra"}, p.Others)
	shown := map[string]string{}
	for _, c := range p.Changes {
		shown[c.Record] = c.Summary
	}
	require.Equal(t, `epoch 1 -> 2, node "fra" -> "nyc"`, shown["pod db"])
	require.Equal(t, `new, node "nyc"; may read the Secrets password`, shown["pod spy"])
	v := p.rebuild.View()
	require.True(t, v.Strict())
	require.Equal(t, honest.Users(), v.Users(), "ann stays revoked, and eve is not created")

	again, err := planOf(t, a, nodes)
	require.NoError(t, err)
	require.Equal(t, p.Accept, again.Accept)
	again, err = planOf(t, a, answers{"fra": {view: honest}, "nyc": {view: after(t, forged, createPod("later", "nyc", "{}"))}})
	require.NoError(t, err)
	require.NotEqual(t, p.Accept, again.Accept)
	p, err = planOf(t, a, nodes, "nyc")
	require.NoError(t, err)
	require.Equal(t, honest.Pods(), p.rebuild.View().Pods())
}

func TestALowerEpochNeverWins(t *testing.T) {
	a := archiveOf(t, prod(t))
	_, err := planOf(t, a, answers{"fra": {view: padded(t, a.View)}, "nyc": {view: after(t, a.View, moveToNYC...)}})
	require.ErrorContains(t, err, `but nyc has it on "nyc" at epoch 2`)
}

func TestSecretsGoBackToTheKeyThatTheBackupHas(t *testing.T) {
	a := archiveOf(t, prod(t, putSecret(`{"key":"old"}`, 0)))
	secret := a.View.Objects(state.ObjectSecret)[0]
	newest := after(t, a.View, append(rotate(state.KeySecrets, digest("4")), putSecret(`{"key":"new"}`, 1))...)
	p, err := planOf(t, a, answers{"fra": {view: newest}}, "nyc")
	require.NoError(t, err)
	v := p.rebuild.View()
	require.Equal(t, secret.Manifest, v.Objects(state.ObjectSecret)[0].Manifest)
	require.Empty(t, v.AcceptedKeys(state.KeySecrets))
	require.Contains(t, p.Notes[0], "was rotated after the backup")
}

func TestNeitherALostNorAReportedServerIsTrusted(t *testing.T) {
	promote := func(node string) state.Command {
		n, _ := prod(t).Node(node)
		n.Server, n.Enrols = true, true
		return state.RegisterNode{Node: n}
	}
	a := archiveOf(t, prod(t, promote("fra"), state.SetTrust{Strict: true}))
	p, err := planOf(t, a, answers{"nyc": {view: after(t, a.View, promote("nyc"))}}, "fra")
	require.NoError(t, err)
	nodes := p.rebuild.View().Nodes()
	require.Len(t, nodes, 3)
	for _, n := range nodes {
		require.Equal(t, n.Name == "ams", n.Server || n.Enrols, n.Name)
	}
}

func TestNodesDropACAThatWasLostWithTheServers(t *testing.T) {
	a := archiveOf(t, prod(t))
	p, err := planOf(t, a, answers{"fra": {view: after(t, a.View, rotate(state.KeyCA, digest("4"))[:2]...)}}, "nyc")
	require.NoError(t, err)
	require.Equal(t, []state.Digest{digest("3")}, p.rebuild.View().AcceptedKeys(state.KeyCA))
}
