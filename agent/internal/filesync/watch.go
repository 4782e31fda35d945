package filesync

import (
	"context"
	"errors"
	"io"
	"log/slog"

	"github.com/drover-mesh/drover/agent/bpf/writes"
	"github.com/drover-mesh/drover/volumes"
)

const (
	// manyFiles is from how many on it pays to know which were written, for which all of the pod's descriptors are looked at.
	manyFiles = 500
	// largeFile is the size in bytes from which on it pays to know where: to read so much takes some milliseconds.
	largeFile = 32 << 20
)

// volumeWatch has the kernel tell what a pod changes of a volume that moves or has a standby: which files, and of large ones which blocks.
type volumeWatch struct {
	dir    string
	log    *slog.Logger
	level  slog.Level // of what is logged of each pass
	files  *volumes.Watch
	frozen bool // the pod has stood still since before the last round

	tried   bool
	blocks  *writes.Log // nil as long as there is no large file, and where the kernel doesn't tell
	settled bool        // it has all that is written from now on
	whole   bool        // it has all that was written since the last round began
}

func watchVolume(dir string, log *slog.Logger, level slog.Level) (*volumeWatch, error) {
	files, err := volumes.OpenWatch(dir)
	return &volumeWatch{dir: dir, log: log, level: level, files: files}, err
}

// paused says that the pod has: what it had begun before blocks were noted is over.
func (v *volumeWatch) paused() error {
	if v.blocks == nil || v.settled {
		return nil
	}
	v.settled = true
	return volumes.SyncFS(v.dir) // of pages that it may store to the next fault is seen
}

// pack is a round.
func (v *volumeWatch) pack(ctx context.Context, w io.Writer, since volumes.Manifest, hints volumes.Hints) (volumes.Manifest, error) {
	if v.frozen {
		since.Trust()
		hints.Force, hints.Open = nil, volumes.Inodes{}
	} else if v.blocks != nil {
		v.addWritten(&hints)
	}
	m, stats, err := v.files.Pack(ctx, w, since, hints)
	v.log.Log(ctx, v.level, "a volume was packed", "looked_at", stats.Scanned, "compared", stats.Compared, "read_bytes", stats.Read, "reused_bytes", stats.Reused)
	return m, err
}

// addWritten adds what was written since the last round. Those files have to be looked at in this one: the next doesn't know of it.
func (v *volumeWatch) addWritten(to *volumes.Hints) {
	changes := v.blocks.Take()
	inodes, known := changes.Inodes()
	if v.whole {
		to.Written = changes.Of
	}
	if !v.whole || !known {
		to.Open = nil
	} else if to.Open != nil {
		for inode := range inodes {
			to.Open[inode] = true
		}
	}
	v.settled = v.settled && known // else pages may have been made writable unseen
	v.whole = v.settled
}

// followBlocks begins to note where files are written, if a round has found a large one.
func (v *volumeWatch) followBlocks(found volumes.Manifest) {
	if v.tried || found.Largest() < largeFile {
		return
	}
	v.tried = true
	var err error
	if v.blocks, err = writes.Open(v.dir); err != nil {
		v.log.Info("files that a pod writes are read whole while it stands still, 0.3 s a GiB", "err", err)
	}
}

func (v *volumeWatch) close() error {
	if v.blocks == nil {
		return v.files.Close()
	}
	return errors.Join(v.files.Close(), v.blocks.Close())
}
