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

// A mesh that one server begins needs nobody's consent to begin. Should that server lose its log while it is cut off,
// it would begin a second mesh of the same name and authority. So it leaves a mark beside its identity, which it can't
// lose without ceasing to be that node, when it has seen the mesh begin.
const (
	bootstrapMark = "founded"
	bootstrapText = "The mesh of this node has begun. It never begins it again, should it lose its log: it looks for the others.\n"
)

// BootstrapServers are the servers with which this node may begin a mesh.
func BootstrapServers(c configs.Config) ([]quorum.Server, error) {
	_, err := os.Lstat(filepath.Join(c.Identity, bootstrapMark))
	switch {
	case err == nil && bootstrapsAlone(c):
		return nil, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("looking whether the mesh has begun: %w", err)
	}
	var servers []quorum.Server
	for _, name := range c.Servers {
		servers = append(servers, quorum.Server{Name: name})
	}
	return servers, nil
}

// bootstrapsAlone says whether this node would begin a mesh by itself.
func bootstrapsAlone(c configs.Config) bool { return len(c.Servers) == 1 && c.Servers[0] == c.Node }

// markBootstrapped notes that the mesh has begun.
func markBootstrapped(c configs.Config) error {
	if !bootstrapsAlone(c) {
		return nil
	}
	if err := durable.WriteFile(filepath.Join(c.Identity, bootstrapMark), []byte(bootstrapText), 0o600); err != nil {
		return fmt.Errorf("noting that the mesh has begun: %w", err)
	}
	return nil
}
