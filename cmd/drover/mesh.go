package main

import (
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/transport"
)

func (c *cli) meshCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "mesh", Short: "Create a mesh, and add and remove hosts"}
	cmd.AddCommand(c.meshInit(), c.meshToken(), c.meshJoin(), c.meshLeave(), c.meshRecover(), c.meshRotateKeys(), c.meshUpgrade(), c.meshNetwork(),
		c.meshTrust(),
		c.meshBackup(), c.meshRestore(),
		c.meshNode(meshVerb{
			name: "add", doing: "creating the identity", do: transport.AddNode, file: ".",
			short: "Create an identity in a mesh directory, to copy to a new node",
			done:  "The identity of %s is in %s, valid for 90 days. Copy it to the node.\n",
		}),
		c.meshNode(meshVerb{
			name: "renew", doing: "renewing the certificate", do: transport.RenewNode, file: "node.crt",
			short: "Renew a node's certificate in a mesh directory",
			done:  "The new certificate of %s is %s, valid for 90 days. Copy it to the node and restart the agent. Pods keep running.\n",
		}))
	cmd.AddCommand(c.meshRotateCA(), c.meshRotateSecretsKey())
	return cmd
}

// meshError adds an error code and a fix to the error of a file operation on a mesh directory.
func meshError(what string, err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	switch {
	case errors.Is(err, fs.ErrExist):
		return api.Errorf(api.AlreadyExists, what, "%w", err).WithCure("to add a node to this mesh, run drover mesh add NODE; to create another mesh, choose another --dir")
	case errors.Is(err, fs.ErrNotExist):
		return api.Errorf(api.NotFound, what, "%w", err).WithCure("set --dir to the mesh directory; drover mesh init --nodes creates one, and drover mesh add adds a node to it")
	case errors.Is(err, fs.ErrPermission):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("run it as root")
	}
	return api.Errorf(api.InvalidArgument, what, "%w", err)
}
