package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/durable"
)

// The directories and files under the state directory. Their names are part of the stored format.
const (
	LayersDir      = "volumes"     // image layers, and the writable layers of containers
	RuntimeDir     = "runtime"     // container bundles and logs
	EmptyDirs      = "emptydirs"   // UID/VOLUME/data, removed with the pod
	NamedVolumes   = "named"       // VOLUME/data, which outlives its pods
	CacheDir       = "kept"        // UID: files of pods that have left
	CopiesDir      = "copies"      // NAME: files that no pod uses, and that are never evicted
	ArchivesDir    = "archives"    // ID: a volume that is being exported or imported
	ReplicasDir    = "replicas"    // UID: standby data of other nodes' pods
	CheckpointsDir = "checkpoints" // checkpoints and standbys
	FailuresDir    = "bereft"      // UID: why a pod has lost its memory; UID.restarted: why that of its checkpoint was not restored
	OfflineDir     = "offline"     // UID: proof that a pod may start without the mesh
	RestartsDir    = "restarts"    // UID: an empty file, while this node has stopped a pod to start it elsewhere
	SleepDir       = "sleep"       // UID: the memory of a sleeping pod; under the run directory, that it was checked
	JournalsDir    = "moves"       // journals of moves
	HistoryFile    = "history"     // events and finished moves

	KubernetesMovesDir = "kubernetes-moves" // ID: what to clean up after a kubelet's pod has moved away, or has not
)

// The directories under the run directory. Their contents are useless after a reboot.
const (
	MovesDir  = "moves"    // ID: CRIU images and work files
	NotesDir  = "notes"    // ID.ROLE: the steps that a move has taken during its pause
	ChainsDir = "standbys" // UID: standby state saved for the next agent
	FenceDir  = "fence"    // sockets of fence processes
)

// Node is this machine.
type Node struct {
	Name     string
	StateDir string // survives a reboot
	RunDir   string // does not
	// KernelLacks returns the kinds of state that need a missing kernel module. It may be nil.
	KernelLacks func() preserve.Set

	mu       sync.Mutex
	features *criu.Features
	probed   os.FileInfo // the CRIU binary that has those features
}

// StatePath returns a path under the state directory.
func (n *Node) StatePath(elem ...string) string {
	return filepath.Join(n.StateDir, filepath.Join(elem...))
}

// RunPath returns a path under the run directory.
func (n *Node) RunPath(elem ...string) string { return filepath.Join(n.RunDir, filepath.Join(elem...)) }

// MakeDirs creates the directories that other packages expect to exist.
func (n *Node) MakeDirs() error {
	for _, dir := range []string{
		n.StateDir, n.RunDir, n.RunPath(MovesDir), n.RunPath(NotesDir), n.RunPath(ChainsDir), n.RunPath(SleepDir),
		n.StatePath(EmptyDirs), n.StatePath(NamedVolumes), n.StatePath(CacheDir), n.StatePath(ReplicasDir), n.StatePath(CopiesDir),
		n.StatePath(OfflineDir), n.StatePath(RestartsDir), n.StatePath(SleepDir),
	} {
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// MoveDir returns the directory for the images and work files of a move.
func (n *Node) MoveDir(id string) string { return n.RunPath(MovesDir, id) }

// VolumeDir returns the data directory of a named volume.
func (n *Node) VolumeDir(name string) string { return n.StatePath(NamedVolumes, name, "data") }

// Features returns what CRIU can do here. It probes once, and again whenever the CRIU binary changes.
func (n *Node) Features(ctx context.Context) (criu.Features, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var program os.FileInfo
	if path, err := exec.LookPath(detached.CRIU()); err == nil {
		program, _ = os.Stat(path) // if it is gone, the probe reports that
	}
	same := n.probed == nil || program != nil && os.SameFile(program, n.probed) && program.ModTime().Equal(n.probed.ModTime())
	if n.features == nil || !same {
		f, err := criu.Probe(ctx, "")
		if err != nil {
			return criu.Features{}, err
		}
		n.features, n.probed = &f, program
	}
	return *n.features, nil
}

// Command returns the command line that runs a subcommand of this binary, such as the fence or the pager.
func Command(subcommand string) ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("finding the program for the %s: %w", subcommand, err)
	}
	return []string{cmp.Or(sibling(self), self), subcommand}, nil
}

// SameVersion returns a path of this very version of drover, even if an upgrade has replaced its file.
func SameVersion() string {
	self, _ := os.Executable() // without a path there is no sibling
	return cmp.Or(sibling(self), "/proc/self/exe")
}

// sibling returns the drover beside drover-node, or "" for any other program. drover-node has none of the helper subcommands: it
// links a Kubernetes client, and so takes longer to start.
func sibling(self string) string {
	if filepath.Base(self) != "drover-node" {
		return ""
	}
	return filepath.Join(filepath.Dir(self), "drover")
}
