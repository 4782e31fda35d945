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
	// manyFiles is the file count from which it pays to track which files were written. That scans all of the pod's
	// descriptors.
	manyFiles = 500
	// largeFile is the size in bytes from which it pays to track written blocks. Reading that much takes a few milliseconds.
	largeFile = 32 << 20
)

// volumeWatch tracks a pod's changes to a volume during a move or for a standby: which files, and which blocks of large files.
type volumeWatch struct {
	dir    string
	log    *slog.Logger
	level  slog.Level // for the log entry of each pass
	files  *volumes.Watch
	frozen bool // the pod has been frozen since before the last round

	tried    bool        // followBlocks has tried to open blocks
	blocks   *writes.Log // nil until there is a large file, or if the kernel can't track blocks
	tracking bool        // blocks records every write from now on
	complete bool        // blocks has every write since the last round began
}

func watchVolume(dir string, log *slog.Logger, level slog.Level) (*volumeWatch, error) {
	files, err := volumes.OpenWatch(dir)
	return &volumeWatch{dir: dir, log: log, level: level, files: files}, err
}

// paused is called after a pause of the pod. Writes that began before blocks were tracked are complete by then.
func (v *volumeWatch) paused() error {
	if v.blocks == nil || v.tracking {
		return nil
	}
	v.tracking = true
	return volumes.SyncFS(v.dir) // write-protects mapped pages, so that the next store is seen
}

// pack packs one round.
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

// addWritten adds the writes since the last round to the hints. This round must scan those files, because the next one won't
// know about them.
func (v *volumeWatch) addWritten(to *volumes.Hints) {
	changes := v.blocks.Take()
	inodes, known := changes.Inodes()
	if v.complete {
		to.Written = changes.Of
	}
	if !v.complete || !known {
		to.Open = nil
	} else if to.Open != nil {
		for inode := range inodes {
			to.Open[inode] = true
		}
	}
	v.tracking = v.tracking && known // otherwise pages may have become writable unnoticed
	v.complete = v.tracking
}

// followBlocks starts tracking written blocks once a round has found a large file.
func (v *volumeWatch) followBlocks(found volumes.Manifest) {
	if v.tried || found.Largest() < largeFile {
		return
	}
	v.tried = true
	var err error
	if v.blocks, err = writes.Open(v.dir); err != nil {
		v.log.Info("cannot track written blocks; changed files are read in full while the pod is frozen, about 0.3 s per GiB", "err", err)
	}
}

func (v *volumeWatch) close() error {
	if v.blocks == nil {
		return v.files.Close()
	}
	return errors.Join(v.files.Close(), v.blocks.Close())
}
