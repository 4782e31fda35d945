package agent

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

// bootID names the present boot of the host: proc_sys_kernel(5).
const bootID = "/proc/sys/kernel/random/boot_id"

// lineage is what the checkpoints of a pod have in common that are made one after the other: each has what has changed since the one before.
type lineage struct {
	files  *files // nil at first
	last   checkpoint.Checkpoint
	next   int       // the number of its next generation of files
	memory *pagedLog // nil: all memory is in the images of each
	owed   bool      // the other node may not have the last one
	chunks bool      // that node takes them: see migrate.Offer
}

// owes says whether there is a lineage whose last standby the other node may not have.
func (l *lineage) owes() bool { return l != nil && l.owed }

// owesAll is owes of the first, which has all of the pod.
func (l *lineage) owesAll() bool { return l.owes() && l.last.Since == "" }

// room is how many bytes have to be free for its next checkpoint to begin. The first has all of the pod; how much has changed for a later one
// shows only while that is written.
func (l *lineage) room(f migrate.Facts) int64 {
	if l.last.Name == "" {
		return f.MemoryBytes + f.UpperBytes
	}
	return l.images(f)
}

// images is how many bytes CRIU writes for each of its checkpoints, at most.
func (l *lineage) images(f migrate.Facts) int64 {
	if l.memory != nil && l.memory.omits.SharedPages {
		return f.Imaged(l.memory.omits)
	}
	return f.MemoryBytes
}

// close leaves nothing in the pod. It is of no use any more then.
func (l *lineage) close() (err error) {
	if l.files != nil {
		err = l.files.Close()
	}
	if l.memory != nil {
		err = errors.Join(err, l.memory.close())
	}
	return err
}

// bequest is the lineage of a pod's standbys as an agent leaves it to the next one, which sends only what has changed since.
type bequest struct {
	Form   int    // bequestForm
	Boot   string // of the host: the pod's processes don't outlive it
	Node   string // that has the standbys
	Last   string
	Owed   bool
	Chunks bool
	Files  []byte // what that node has of the pod's files, as it would describe it itself
	Next   int
	Memory *pagesBequest
}

type pagesBequest struct {
	Of       []memory.Container
	Known    send.Known
	Next     int
	Sum      migrate.Sum
	Most     uint64
	Shared   bool
	Huge     bool
	Segments bool
}

// bequestForm tells the bequests of this release from those that mean something else.
const bequestForm = 2

// mostBequeathed is up to how many pages of memory a lineage is left to the next agent: 16 GiB. What is noted of them takes 32 bytes each, several
// times while it is written.
const mostBequeathed = 4 << 20

// bequestsDir, below runDir, has them by the UIDs of their pods.
const bequestsDir = "standbys"

func (h *host) bequests() string { return filepath.Join(h.runDir, bequestsDir) }

func (h *host) bequestFile(uid string) string { return filepath.Join(h.bequests(), uid) }

// bequeath leaves a lineage to the next agent. That holds until this one makes another checkpoint of it.
func (h *host) bequeath(uid, node string, l *lineage) error {
	b := bequest{Form: bequestForm, Node: node, Last: l.last.Name, Owed: l.owed, Chunks: l.chunks, Next: l.next}
	boot, err := os.ReadFile(bootID)
	if err != nil {
		return err
	}
	b.Boot = string(boot)
	if g := l.memory; g != nil {
		if g.sum.Entries > mostBequeathed {
			return errors.New("it has more than 16 GiB of memory")
		}
		known, err := g.knows()
		if err != nil {
			return err
		}
		b.Memory = &pagesBequest{
			Of: g.of, Known: known, Next: g.next, Sum: g.sum, Most: g.most,
			Shared: g.omits.SharedPages, Huge: g.omits.HugePages, Segments: g.omits.SegmentPages,
		}
	}
	var description, all bytes.Buffer
	if err := describe(&description, l.files.last); err != nil {
		return err
	}
	if b.Files = description.Bytes(); len(b.Files) > 64*mostBequeathed {
		return errors.New("it has more than 32 GiB of files")
	}
	if err := gob.NewEncoder(&all).Encode(b); err != nil {
		return err
	}
	path := h.bequestFile(uid)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, all.Bytes(), 0o600)
}

// disinherit takes back what was left of a pod, if anything was.
func (h *host) disinherit(uid string) error { return os.RemoveAll(h.bequestFile(uid)) }

// sweepBequests removes those of pods that are not here any more.
func (h *host) sweepBequests(v state.View) error {
	here := map[string]bool{}
	for _, s := range v.Pods() {
		here[s.UID] = s.Node == h.node && s.Standby != nil
	}
	left, err := os.ReadDir(h.bequests())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range left {
		if !here[strings.TrimSuffix(f.Name(), durable.Draft)] {
			err = errors.Join(err, h.disinherit(f.Name()))
		}
	}
	return err
}

// inherit returns the lineage that an agent before this one has left of a pod, and the node that has its standbys; nil if there is none, or none
// that holds. It is there once: nobody else may go on with it.
func (h *host) inherit(s state.Pod) (l *lineage, node string, err error) {
	path := h.bequestFile(s.UID)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	if err := errors.Join(err, os.Remove(path)); err != nil {
		return nil, "", err
	}
	var b bequest
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&b); err != nil {
		return nil, "", fmt.Errorf("reading %s: %w", path, err)
	}
	if boot, err := os.ReadFile(bootID); err != nil || string(boot) != b.Boot || b.Form != bequestForm {
		return nil, "", err
	}
	l = &lineage{files: source{h}.files(s), next: b.Next, owed: b.Owed, chunks: b.Chunks}
	if l.last, err = h.checkpoints.Get(b.Last); err != nil {
		return nil, "", err
	}
	if s.Standby == nil || l.last.Pod.Epoch != s.Epoch {
		return nil, "", nil
	}
	switch s.Standby.Checkpoint {
	case l.last.Name:
		l.owed = false // the mesh had heard of it, if not that agent
	case l.last.Since:
		if !l.owed {
			return nil, "", nil
		}
	default:
		if !l.owesAll() { // which continues nothing
			return nil, "", nil
		}
	}
	if g := b.Memory; g != nil {
		omits := migrate.Omissions{SharedPages: g.Shared, HugePages: g.Huge, SegmentPages: g.Segments}
		l.memory = &pagedLog{omits: omits, of: g.Of, next: g.Next, sum: g.Sum, most: g.Most, known: &g.Known}
	}
	if err := l.files.Known(bytes.NewReader(b.Files)); err != nil {
		return nil, "", err
	}
	return l, b.Node, nil
}
