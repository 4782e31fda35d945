package preflight

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// watch is a file that is watched by inotify or fanotify.
type watch struct {
	process *process
	by      string
	node    node
	kind    int32 // type of the kernel's file handle
	handle  []byte
}

// node identifies a file by device and inode.
type node struct{ dev, ino uint64 }

// parseWatch reads "... ino:9e7e sdev:800013 ... fhandle-bytes:8 fhandle-type:1 f_handle:7e9e000000000000".
func parseWatch(line string) watch {
	var w watch
	for word := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(word, ":")
		switch name {
		case "ino":
			_, _ = fmt.Sscanf(value, "%x", &w.node.ino)
		case "sdev":
			var dev uint32 // kernel encoding: 12 bits major, 20 bits minor
			_, _ = fmt.Sscanf(value, "%x", &dev)
			w.node.dev = unix.Mkdev(dev>>20, dev&0xfffff)
		case "fhandle-type":
			_, _ = fmt.Sscanf(value, "%x", &w.kind)
		case "f_handle":
			w.handle, _ = hex.DecodeString(value)
		}
	}
	return w
}

// checkInotify records the inotify watches.
func (sc *scanner) checkInotify(p *process, d descriptor) error {
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	watching := false
	for line := range strings.Lines(string(info)) {
		if strings.HasPrefix(line, "inotify wd:") {
			watching = true
			sc.report.Watches++
			sc.noteWatch(p, line, "inotify")
			sc.relies(p, preserve.Inotify)
		}
	}
	const lost = "it has unread inotify events; it gets IN_Q_OVERFLOW in their place"
	switch {
	case !p.unread(d.fd):
	case watching:
		sc.warnIfPersistent(p, fixUnreadEvents, lost)
	default: // removing a watch queues IN_IGNORED, which a program need not read after its last one
		sc.note(p, lost)
	}
	return nil
}

// checkFanotify records the fanotify marks. CRIU supports marks on files and mounts; a mark on a file system would be lost
// (criu/proc_parse.c, parse_fdinfo_pid_s).
func (sc *scanner) checkFanotify(p *process, d descriptor) error {
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(info)) {
		switch {
		case strings.HasPrefix(line, "fanotify ino:"):
			sc.noteWatch(p, line, "fanotify")
		case strings.HasPrefix(line, "fanotify sdev:"):
			sc.refuse(p, "watch directories or mounts instead", "it watches a whole file system with fanotify")
		}
	}
	if p.unread(d.fd) {
		sc.warnIfPersistent(p, fixUnreadEvents, "it has unread fanotify events, which are lost")
	}
	return nil
}

const fixUnreadEvents = "wait until the program reads them"

// unread reports whether a descriptor has queued events. It is false if the process or the descriptor is gone.
func (p *process) unread(fd int) bool {
	queue, err := p.borrow(fd)
	if err != nil {
		return false
	}
	defer unix.Close(queue)
	bytes, err := unix.IoctlGetUint32(queue, unix.TIOCINQ) // FIONREAD
	return err == nil && bytes > 0
}

func (sc *scanner) noteWatch(p *process, line, by string) {
	w := parseWatch(line)
	w.process, w.by = p, by
	if w.handle == nil {
		sc.refuse(p, "use Linux 6.6 or newer, which has file handles on overlayfs, or watch a volume", "it watches a file with %s, and this kernel does not report which file", by)
		return
	}
	sc.watches = append(sc.watches, w)
}

// checkWatches finds a path for each watched file. CRIU can't restore a watch without one (criu/fsnotify.c, check_open_handle).
func (sc *scanner) checkWatches(ctx context.Context) error {
	paths := map[string][]string{}
	sc.report.Watched = paths
	for _, c := range sc.containers {
		mine := slices.DeleteFunc(slices.Clone(sc.watches), func(w watch) bool { return w.process.container != c })
		if len(mine) == 0 {
			continue
		}
		found, wanted := c.openAll(mine)
		searched, complete := c.search(ctx, wanted)
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, w := range mine {
			path, ok := searched[w.node]
			switch {
			case found[w.node]:
			case !ok:
				sc.refusePathless(w, complete)
			case !inCRIUSearchPath(path) && !slices.Contains(paths[c.Name], path):
				paths[c.Name] = append(paths[c.Name], path)
			}
		}
		// Deepest first: CRIU searches the paths in order, each with everything under it.
		slices.SortFunc(paths[c.Name], func(a, b string) int { return strings.Count(b, "/") - strings.Count(a, "/") })
	}
	return nil
}

// refusePathless refuses a watch whose file was not found, if it persists: a program that waits for a lock file has one for a moment.
func (sc *scanner) refusePathless(w watch, searchedAll bool) {
	fix, which := "remove watches on deleted or moved files, or restart the container", "whose path can't be found"
	if !searchedAll {
		fix, which = "keep the watched files on a volume", fmt.Sprintf("that is not among the first %d files of the container", maxSearched)
	}
	sc.refuseIfPersistent(w.process, fix, "it uses %s to watch a file %s (inode %d)", w.by, which, w.node.ino)
}
