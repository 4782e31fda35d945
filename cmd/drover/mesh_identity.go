package main

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/transport"
)

// identity is the location of a node's identity.
type identity struct {
	Name string `json:"name"`
	Dir  string `json:"dir"`
}

// initDirectory creates a mesh in a directory, with identities that the operator copies to the nodes.
func (c *cli) initDirectory(name, dir string, nodes []string) error {
	if err := transport.InitMesh(dir, name, nodes); err != nil {
		return meshError("creating the mesh "+name, err)
	}
	result := struct {
		Mesh  string     `json:"mesh"`
		Dir   string     `json:"dir"`
		Nodes []identity `json:"nodes"`
	}{Mesh: name, Dir: dir}
	for _, n := range nodes {
		result.Nodes = append(result.Nodes, identity{n, filepath.Join(dir, n)})
	}
	return c.print(result, func(w io.Writer) error { return explainMesh(w, name, dir, nodes) })
}

func explainMesh(w io.Writer, name, dir string, nodes []string) error {
	var dirs, copies []string
	for _, n := range nodes {
		dirs = append(dirs, n+"/")
		copies = append(copies, fmt.Sprintf("  scp -pr %s root@%s:/etc/drover/identity", filepath.Join(dir, n), n))
	}
	_, err := fmt.Fprintf(w, `Created the mesh %s in %s:
  ca.key                the CA key: anyone who has it can admit nodes. A server needs it in its
                        identity directory to admit hosts that run drover mesh join
  ca.crt, gossip.key    the CA certificate and the gossip encryption key
  %-20s  node identities, each valid for 90 days

Copy each identity to its node, into the directory set as "identity" in the agent's configuration:
%s
`, name, dir, strings.Join(dirs, " "), strings.Join(copies, "\n"))
	return err
}

// meshVerb is an action on one node's identity in a mesh directory.
type meshVerb struct {
	name, short string
	doing       string // names the action in errors
	done        string // message format; its arguments are the node and the file
	file        string // the file that is written, relative to the identity directory
	do          func(dir, node string) error
}

// meshNode returns the command for a verb.
func (c *cli) meshNode(v meshVerb) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:     v.name + " NODE",
		Short:   v.short,
		Example: "  drover mesh " + v.name + " --dir mesh sin",
		Args:    argCount(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			if err := v.do(dir, args[0]); err != nil {
				return meshError(v.doing+" of "+args[0], err)
			}
			result := identity{args[0], filepath.Join(dir, args[0])}
			return c.print(result, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, v.done, result.Name, filepath.Join(result.Dir, v.file))
				return err
			})
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "mesh", "mesh `directory`, which holds ca.key")
	return cmd
}
