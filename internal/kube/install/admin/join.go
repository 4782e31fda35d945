package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/transport"
)

// Invite returns an invitation to this cluster's mesh. It waits if the mesh is still being created.
func (in *Installation) Invite(ctx context.Context) (invitation install.Invitation, err error) {
	name := in.Settings.Cluster.Name
	err = await(ctx, in.Progress, func() (string, error) {
		invitation, err = in.invitation(ctx)
		switch {
		case err != nil || invitation.Issuer != "":
			return "", err
		case invitation.Token == "" && !in.Settings.Mesh.Create:
			return "", api.Errorf(api.FailedPrecondition, "", "cluster %s is in no mesh", name).WithCure("install drover there with mesh.create=true")
		}
		nodes, _, err := in.nodes(ctx)
		return "the mesh of cluster " + name + firstProblem(nodes), err
	})
	return install.Invitation{Token: invitation.Token, ServerToken: invitation.ServerToken, Addresses: invitation.Addresses}, err
}

func firstProblem(nodes []Node) string {
	for _, n := range nodes {
		if n.Problem != "" {
			return fmt.Sprintf(" (node %s: %s)", n.Name, n.Problem)
		}
	}
	return ""
}

// Join gives the cluster's nodes an invitation, and waits until all are ready. If the mesh refuses them, it takes the invitation
// back. Joining the same mesh again only waits.
func (in *Installation) Join(ctx context.Context, invitation install.Invitation) (nodes []Node, err error) {
	what := "joining cluster " + in.Settings.Cluster.Name + " to the mesh"
	token, err := transport.ParseToken(invitation.Token)
	if err != nil {
		return nil, api.Errorf(api.InvalidArgument, what, "the token is invalid: %w", err).WithCure("copy it again from the output of drover mesh token create")
	}
	err = in.changeInvitation(ctx, func(old *install.Invitation) error {
		had, _ := transport.ParseToken(old.Token)
		switch {
		case old.Leaving:
			return api.Errorf(api.FailedPrecondition, what, "drover is being uninstalled").WithCure("finish with kubectl drover uninstall, then install it again")
		case old.Issuer != "" && had.Authority == token.Authority:
		case old.Issuer != "" || in.Settings.Mesh.Create:
			return api.Errorf(api.FailedPrecondition, what, "the cluster has another mesh").
				WithCure("run kubectl drover uninstall, then install drover without mesh.create")
		default:
			*old = invitation
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = await(ctx, in.Progress, func() (string, error) {
		var complete bool
		if nodes, complete, err = in.nodes(ctx); err != nil {
			return "", err
		}
		// A token for one node is refused on all others, until that node has provided a new one. So all must be refused.
		running := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !n.running })
		if len(running) > 0 && !slices.ContainsFunc(running, func(n Node) bool { return n.Refused != token.ID() }) {
			return "", errors.Join(api.Errorf(api.FailedPrecondition, what, "%s", running[0].Problem), in.withdraw(ctx, invitation))
		}
		if problem := firstProblem(nodes); problem != "" || !complete {
			return "the nodes" + problem, nil
		}
		return "", nil
	})
	return nodes, err
}

func (in *Installation) withdraw(ctx context.Context, invitation install.Invitation) error {
	return in.changeInvitation(ctx, func(old *install.Invitation) error {
		if old.Token == invitation.Token {
			*old = install.Invitation{}
		}
		return nil
	})
}
