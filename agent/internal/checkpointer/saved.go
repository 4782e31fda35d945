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

	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

// savedChain is the lineage of a pod's standbys as an agent leaves it to the next one, which sends only what has changed since.
type savedChain struct {
	Form   int    // bequestForm
	Boot   string // of the host: the pod's processes don't outlive it
	Node   string // that has the standbys
	Last   string
	Owed   bool
	Chunks bool
	Files  []byte // what that node has of the pod's files, as it would describe it itself
	Next   int
	Memory *savedMemory
}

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

// savedVersion tells the bequests of this release from those that mean something else.
const savedVersion = 2

// maxSavedPages is up to how many pages of memory a lineage is left to the next agent: 16 GiB. What is noted of them takes 32 bytes each, several
// times while it is written.
const maxSavedPages = 4 << 20

func (cp *Checkpointer) savedDir() string { return filepath.Join(cp.Node.RunDir, node.ChainsDir) }

func (cp *Checkpointer) savedFile(uid string) string { return filepath.Join(cp.savedDir(), uid) }

// SaveChain leaves a lineage to the next agent. That holds until this one makes another checkpoint of it.
func (cp *Checkpointer) SaveChain(uid, holder string, l *Chain) error {
	b := savedChain{Form: savedVersion, Node: holder, Last: l.Last.Name, Owed: l.Pending, Chunks: l.Chunks, Next: l.Next}
	boot, err := os.ReadFile(node.BootIDFile)
	if err != nil {
		return err
	}
	b.Boot = string(boot)
	if g := l.Memory; g != nil {
		if g.Sum.Entries > maxSavedPages {
			return errors.New("it has more than 16 GiB of memory")
		}
		known, err := g.Known()
		if err != nil {
			return err
		}
		b.Memory = &savedMemory{
			Of: g.Containers, Known: known, Next: g.Next, Sum: g.Sum, Most: g.MaxPages,
			Shared: g.Omissions.SharedPages, Huge: g.Omissions.HugePages, Segments: g.Omissions.SegmentPages,
		}
	}
	var description, all bytes.Buffer
	if err := filesync.WriteDescription(&description, l.Files.Last); err != nil {
		return err
	}
	if b.Files = description.Bytes(); len(b.Files) > 64*maxSavedPages {
		return errors.New("it has more than 32 GiB of files")
	}
	if err := gob.NewEncoder(&all).Encode(b); err != nil {
		return err
	}
	path := cp.savedFile(uid)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, all.Bytes(), 0o600)
}

// DropSavedChain takes back what was left of a pod, if anything was.
func (cp *Checkpointer) DropSavedChain(uid string) error { return os.RemoveAll(cp.savedFile(uid)) }

// SweepSavedChains removes those of pods that are not here any more.
func (cp *Checkpointer) SweepSavedChains(v state.View) error {
	here := map[string]bool{}
	for _, s := range v.Pods() {
		here[s.UID] = s.Node == cp.Node.Name && s.Standby != nil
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

// LoadChain returns the lineage that an agent before this one has left of a pod, and the node that has its standbys; nil if there is none, or none
// that holds. It is there once: nobody else may go on with it.
func (cp *Checkpointer) LoadChain(s state.Pod) (l *Chain, holder string, err error) {
	path := cp.savedFile(s.UID)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	if err := errors.Join(err, os.Remove(path)); err != nil {
		return nil, "", err
	}
	var b savedChain
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&b); err != nil {
		return nil, "", fmt.Errorf("reading %s: %w", path, err)
	}
	if boot, err := os.ReadFile(node.BootIDFile); err != nil || string(boot) != b.Boot || b.Form != savedVersion {
		return nil, "", err
	}
	l = &Chain{Files: cp.FileSync.NewPacker(s), Next: b.Next, Pending: b.Owed, Chunks: b.Chunks}
	if l.Last, err = cp.Checkpoints.Get(b.Last); err != nil {
		return nil, "", err
	}
	if s.Standby == nil || l.Last.Pod.Epoch != s.Epoch {
		return nil, "", nil
	}
	switch s.Standby.Checkpoint {
	case l.Last.Name:
		l.Pending = false // the mesh had heard of it, if not that agent
	case l.Last.Since:
		if !l.Pending {
			return nil, "", nil
		}
	default:
		if !l.FirstUndelivered() { // which continues nothing
			return nil, "", nil
		}
	}
	if g := b.Memory; g != nil {
		omits := migrate.Omissions{SharedPages: g.Shared, HugePages: g.Huge, SegmentPages: g.Segments}
		l.Memory = &memsync.Log{Omissions: omits, Containers: g.Of, Next: g.Next, Sum: g.Sum, MaxPages: g.Most, Received: &g.Known}
	}
	if err := l.Files.Known(bytes.NewReader(b.Files)); err != nil {
		return nil, "", err
	}
	return l, b.Node, nil
}
