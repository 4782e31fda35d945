package filesync

import (
	"context"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
)

// PackIdle packs directories that no process uses, and the logs of p, as one generation. p is zero for a volume without a pod.
func (s *Syncer) PackIdle(ctx context.Context, w io.Writer, p state.Pod, dirs []driver.Dir) error {
	packer := s.NewPacker(p)
	packer.numbered = map[string]*numberedDir{}
	for _, dir := range dirs {
		if !inodes.OnImage(dir.Path) {
			continue
		}
		layout, err := inodes.LayoutOf(dir.Path)
		if err != nil {
			return err
		}
		packer.numbered[dir.Name] = &numberedDir{layout: layout, births: !dir.IsRoot()}
	}
	return packer.packIdle(ctx, w, dirs)
}

func (p *Packer) packIdle(ctx context.Context, w io.Writer, dirs []driver.Dir) error {
	return compress(w, func(z *zstd.Encoder) error { return p.pack(ctx, z, dirs, inUse{}) })
}

// ApplyIdle applies what PackIdle wrote, within the node's disk limit, and flushes the directories to disk.
func (s *Syncer) ApplyIdle(ctx context.Context, r io.Reader, p state.Pod, dirs []driver.Dir) error {
	to := Destination{Dirs: Paths(dirs), LogFile: func(container string) string { return s.Driver.LogFile(p.UID, container) }, Number: Number}
	if _, err := s.applyMetered(ctx, p, to, r); err != nil {
		return err
	}
	return syncDirs(dirs)
}
