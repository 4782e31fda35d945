package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state/quorum"
)

// A single bootstrap server creates its mesh without any other node. If it lost its log during a partition, it would create a
// second mesh with the same name and authority. It therefore records that the mesh exists in its identity directory, which it
// can't lose without becoming a different node.
const (
	bootstrapMark = "founded"
	bootstrapText = "This node has created its mesh. If it loses its log, it looks for the other nodes and does not create the mesh again.\n"
)

// BootstrapServers returns the servers with which this node may create a mesh.
func BootstrapServers(c configs.Config) ([]quorum.Server, error) {
	_, err := os.Lstat(filepath.Join(c.Identity, bootstrapMark))
	switch {
	case err == nil && bootstrapsAlone(c):
		return nil, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("checking whether the mesh already exists: %w", err)
	}
	var servers []quorum.Server
	for _, name := range c.Servers {
		servers = append(servers, quorum.Server{Name: name})
	}
	return servers, nil
}

// bootstrapsAlone reports whether this node is the only bootstrap server.
func bootstrapsAlone(c configs.Config) bool { return len(c.Servers) == 1 && c.Servers[0] == c.Node }

// markBootstrapped records that the mesh exists.
func markBootstrapped(c configs.Config) error {
	if !bootstrapsAlone(c) {
		return nil
	}
	if err := durable.WriteFile(filepath.Join(c.Identity, bootstrapMark), []byte(bootstrapText), 0o600); err != nil {
		return fmt.Errorf("recording that the mesh exists: %w", err)
	}
	return nil
}
