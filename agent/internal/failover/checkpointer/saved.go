package checkpointer

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
)

// savedChain is the gob-encoded form of a Chain. A restarted agent loads it, and then sends only what has changed. The field
// names are part of the format.
type savedChain struct {
	Form   int    // savedVersion
	Boot   string // the host's boot ID; a reboot ends the pod's processes
	Node   string // the standby node
	Last   string // the name of the last checkpoint
	Owed   bool   // Chain.Pending
	Chunks bool
	Files  []byte // the pod's files on the standby node, as that node would describe them
	Next   int
	Memory *savedMemory
}

// savedMemory is the gob-encoded form of a [memsync.Log].
type savedMemory struct {
	Of       []memory.Container
	Known    send.Known
	Next     int
	Sum      migrate.Sum
	Most     uint64
	Shared   bool
	Huge     bool
	Segments bool
}

// savedVersion is the version of the format. A chain with another version is ignored.
const savedVersion = 2

// maxSavedPages is the most memory for which a chain is saved: 16 GiB. Each page takes 32 bytes, and is copied several times
// while the chain is written.
const maxSavedPages = 4 << 20

// maxSavedSize limits a saved chain that is read, in bytes. It is well above what SaveChain allows for memory and files.
const maxSavedSize = 256 * maxSavedPages

func (cp *Checkpointer) savedDir() string { return cp.Node.RunPath(node.ChainsDir) }

func (cp *Checkpointer) savedFile(uid string) string { return filepath.Join(cp.savedDir(), uid) }

// SaveChain saves a chain for the next agent. The saved chain is valid until this agent takes another checkpoint of the pod.
func (cp *Checkpointer) SaveChain(uid, holder string, chain *Chain) error {
	saved := savedChain{Form: savedVersion, Node: holder, Last: chain.Last.Name, Owed: chain.Pending, Chunks: chain.Chunks, Next: chain.Next}
	boot, err := os.ReadFile(node.BootIDFile)
	if err != nil {
		return err
	}
	saved.Boot = string(boot)
	if mem := chain.Memory; mem != nil {
		if mem.Sum.Entries > maxSavedPages {
			return errors.New("it has more than 16 GiB of memory")
		}
		known, err := mem.Known()
		if err != nil {
			return err
		}
		saved.Memory = &savedMemory{
			Of: mem.Containers, Known: known, Next: mem.Next, Sum: mem.Sum, Most: mem.MaxPages,
			Shared: mem.Omissions.SharedPages, Huge: mem.Omissions.HugePages, Segments: mem.Omissions.SegmentPages,
		}
	}
	var description, all bytes.Buffer
	if err := filesync.WriteDescription(&description, chain.Files.Last); err != nil {
		return err
	}
	if saved.Files = description.Bytes(); len(saved.Files) > 64*maxSavedPages {
		return errors.New("it has more than 32 GiB of files")
	}
	if err := gob.NewEncoder(&all).Encode(saved); err != nil {
		return err
	}
	path := cp.savedFile(uid)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, all.Bytes(), 0o600)
}

// DropSavedChain removes a pod's saved chain, if there is one.
func (cp *Checkpointer) DropSavedChain(uid string) error { return os.RemoveAll(cp.savedFile(uid)) }

// SweepSavedChains removes the saved chains of pods that have left this node or no longer have a standby.
func (cp *Checkpointer) SweepSavedChains(v state.View) error {
	here := map[string]bool{}
	for _, pod := range v.PodsAt(cp.Node.Name) {
		here[pod.UID] = pod.Standby != nil
	}
	left, err := os.ReadDir(cp.savedDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range left {
		if !here[strings.TrimSuffix(f.Name(), durable.Draft)] {
			err = errors.Join(err, cp.DropSavedChain(f.Name()))
		}
	}
	return err
}

// LoadChain returns the chain that an earlier agent saved for a pod, and the standby node. The chain is nil if none was saved
// or it is out of date. LoadChain removes the file, so that a chain is continued only once.
func (cp *Checkpointer) LoadChain(pod state.Pod) (chain *Chain, holder string, err error) {
	path := cp.savedFile(pod.UID)
	data, err := bounded.ReadFile(path, maxSavedSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	if err := errors.Join(err, os.Remove(path)); err != nil {
		return nil, "", err
	}
	var saved savedChain
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&saved); err != nil {
		return nil, "", fmt.Errorf("reading %s: %w", path, err)
	}
	if boot, err := os.ReadFile(node.BootIDFile); err != nil || string(boot) != saved.Boot || saved.Form != savedVersion {
		return nil, "", err
	}
	chain = &Chain{Files: cp.FileSync.NewPacker(pod), Next: saved.Next, Pending: saved.Owed, Chunks: saved.Chunks}
	if chain.Last, err = cp.Checkpoints.Get(saved.Last); err != nil {
		return nil, "", err
	}
	if pod.Standby == nil || chain.Last.Pod.Epoch != pod.Epoch {
		return nil, "", nil
	}
	switch pod.Standby.Checkpoint {
	case chain.Last.Name:
		chain.Pending = false // the standby was committed, but the earlier agent did not see that
	case chain.Last.Since:
		if !chain.Pending {
			return nil, "", nil
		}
	default:
		if !chain.FirstUndelivered() { // a first standby does not depend on an earlier one
			return nil, "", nil
		}
	}
	if mem := saved.Memory; mem != nil {
		omits := migrate.Omissions{SharedPages: mem.Shared, HugePages: mem.Huge, SegmentPages: mem.Segments}
		chain.Memory = &memsync.Log{Omissions: omits, Containers: mem.Of, Next: mem.Next, Sum: mem.Sum, MaxPages: mem.Most, Received: &mem.Known}
	}
	if err := chain.Files.Known(bytes.NewReader(saved.Files)); err != nil {
		return nil, "", err
	}
	return chain, saved.Node, nil
}
