// Package startup prepares what an agent needs before its components are wired: directories, and connections to the mesh.
package startup

import (
	"log/slog"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/inodes"
)

// MakeDirs creates the node's directories and mounts the page store.
func MakeDirs(n *node.Node, c configs.Config, log *slog.Logger) error {
	if err := n.MakeDirs(); err != nil {
		return err
	}
	if err := durable.MkdirAll(c.PageStore.Dir, 0o700); err != nil {
		return err
	}
	if err := paging.MountTmpfs(c.RunDir, c.PageStore.Dir); err != nil {
		log.Warn("could not give the page store its own tmpfs; large pods may have to move here in stop-copy mode", "err", err)
	}
	if err := inodes.Usable(); err != nil {
		log.Warn("files of pods can't keep their inode numbers on this node; open SQLite databases become read-only when they move here", "err", err)
	}
	inodes.Sweep()
	return migrate.MakeJournals(n.StatePath(node.JournalsDir))
}
