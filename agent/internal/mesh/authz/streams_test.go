package authz

import (
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// enumSize counts the constants in the block of a source file that begins with first.
func enumSize(t *testing.T, file, first string) int {
	src, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	require.NoError(t, err)
	for _, decl := range src.Decls {
		if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.CONST && d.Specs[0].(*ast.ValueSpec).Names[0].Name == first {
			return len(d.Specs)
		}
	}
	return 0
}

func TestEveryStreamAndRequestHasARule(t *testing.T) {
	require.Len(t, streamRules(), enumSize(t, "../../../../transport/kind.go", "Raft"))
	require.Len(t, quorumRules(), enumSize(t, "../../../../state/quorum/guard.go", "OpCommand"))
	require.Len(t, peerRules(), enumSize(t, "../frame/frame.go", "Preflight"))
}

type linkAudit []string

func (a *linkAudit) Record(e audit.Entry) error {
	*a = append(*a, e.Who+" "+string(e.Result)+" "+e.Action)
	return nil
}

func TestLinksOfAPlainNodeAreLimited(t *testing.T) {
	mesh, log := agenttest.StrictMesh(t), new(linkAudit)
	g := LinkGuard{Trust: cluster.LoadTrust(t.TempDir(), mesh.View, slog.New(slog.DiscardHandler)), Audit: log}
	forServers := func(node string) []error {
		return []error{
			g.Stream(node, quorum.Raft), g.Request(node, quorum.OpLead, node), g.Request(node, quorum.OpRelay, "nyc"),
			g.Request(node, quorum.OpRenew, "nyc"), g.Request(node, quorum.OpJoin, "nyc"), g.Request(node, quorum.OpLeave, "nyc"),
			g.Request(node, "unlisted", ""), g.Open(node, 99), g.PeerRequest(node, 99),
		}
	}
	for _, err := range forServers("fra") {
		require.ErrorContains(t, err, "only servers may")
	}
	require.Contains(t, *log, "node:fra denied stream raft")
	require.Contains(t, g.Command(mesh.View(), "fra", state.SetTrust{}).Reason, "only servers may")

	allowed := append(forServers("ams"), g.Stream("fra", quorum.Follow), g.Open("fra", transport.Wide),
		g.Request("fra", quorum.OpRenew, "fra"), g.PeerRequest("fra", frame.Prepare))
	require.True(t, mesh.Machine.Apply(state.SetTrust{}).OK)
	for _, err := range append(allowed, forServers("fra")...) {
		require.NoError(t, err)
	}
}
