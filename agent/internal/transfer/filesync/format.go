package filesync

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"

	"github.com/klauspost/compress/zstd"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// PackToFile writes a generation of files to a file.
func PackToFile(ctx context.Context, path string, pack func(context.Context, io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(&disk.Writer{File: f, Reserve: checkpoint.Spare}, 256<<10)
	return errors.Join(pack(ctx, w), w.Flush(), f.Close())
}

// A generation of a pod's files is a zstd stream of sections, one for each directory or log, followed by an end frame:
//
//	tree{name}          snapshot, as package volumes writes it
//	log{name, offset}   body
//	end

// section is the header of a directory or a log.
type section struct {
	Name   string `json:"name"`             // a directory's name, or the container of a log
	Offset int64  `json:"offset,omitempty"` // byte offset in the log; data from there on is replaced
	// Inodes is set for a directory whose snapshot has inode numbers. Older agents ignore both.
	Inodes *inodes.Layout `json:"inodes,omitempty"`
	// Paused is set in the last generation of a move, for which the pod's clients wait.
	Paused bool `json:"paused,omitempty"`
}

// maxDirs limits the directories in a description. A pod has one for each container and volume.
const maxDirs = 4096

// filesWindow is the zstd window size in bytes. Both ends keep that much in memory.
const filesWindow = 1 << 20

func compress(w io.Writer, write func(*zstd.Encoder) error) error {
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(filesWindow))
	if err != nil {
		return err
	}
	if err := write(z); err != nil {
		return err
	}
	return z.Close()
}

// decompress calls read with the decompressed stream, and then reads r to its end.
func decompress(r io.Reader, read func(io.Reader) error) error {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(filesWindow))
	if err != nil {
		return err
	}
	defer z.Close()
	if err := read(z); err != nil {
		return err
	}
	for _, r := range []io.Reader{z, r} {
		if _, err := io.Copy(io.Discard, r); err != nil {
			return err
		}
	}
	return nil
}

// WriteDescription writes the manifests of directories, by name. [Packer.Known] reads them.
func WriteDescription(w io.Writer, dirs map[string]volumes.Manifest) error {
	return compress(w, func(z *zstd.Encoder) error {
		for name, m := range dirs {
			if err := wire.WriteMessage(z, frame.Tree, section{Name: name}); err != nil {
				return err
			}
			if err := m.Write(z); err != nil {
				return err
			}
		}
		return wire.WriteFrame(z, frame.End, nil)
	})
}
