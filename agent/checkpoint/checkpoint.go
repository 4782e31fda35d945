package checkpoint

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/state"
)

// Checkpoint describes a checkpoint: which pod it is from, and which files it has.
type Checkpoint struct {
	Name string    `json:"name"`
	Pod  state.Pod `json:"pod"`  // as committed at that time
	Node string    `json:"node"` // where the pod ran
	// Taken is when the pod was frozen for it, and Paused is for how long.
	Taken  time.Time     `json:"taken"`
	Paused time.Duration `json:"paused"`
	// Needs is what the pod needs of a host. It is opaque to this package.
	Needs json.RawMessage `json:"needs,omitempty"`
	// Standby says that it is kept for a failover, and is replaced by the next one.
	Standby bool `json:"standby,omitempty"`
	// Since names the standby that these files build on, or is "" if they are complete.
	Since string `json:"since,omitempty"`
	// Pages is an opaque checksum of the pod's memory. It is empty if the memory is in the images.
	Pages json.RawMessage `json:"pages,omitempty"`
	// Trees is an opaque checksum of the pod's files. Only standbys have it, and not those of an older release.
	Trees json.RawMessage `json:"fingerprints,omitempty"`
	Files []File          `json:"files"`
}

// File is a file of a checkpoint.
type File struct {
	Path   string       `json:"path"` // relative, with slashes
	Size   int64        `json:"size"`
	Digest state.Digest `json:"digest"`
}

// Size returns the total size of its files in bytes.
func (c Checkpoint) Size() (n int64) {
	for _, f := range c.Files {
		n += f.Size
	}
	return n
}

// record is the file whose presence makes a directory a checkpoint.
const record = "checkpoint.json"

// list returns the files in a directory, with their digests.
func list(ctx context.Context, dir string) ([]File, error) {
	var all []File
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return errors.Join(err, ctx.Err())
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if name == record {
			return nil
		}
		if !e.Type().IsRegular() {
			return fmt.Errorf("%s is not a regular file", name)
		}
		one, err := digest(ctx, path)
		one.Path = filepath.ToSlash(name)
		all = append(all, one)
		return err
	})
	return all, err
}

// digest returns the size and digest of a file.
func digest(ctx context.Context, path string) (File, error) {
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	n, err := io.Copy(sum, &ctxReader{ctx, f})
	return File{Size: n, Digest: state.Digest("sha256:" + hex.EncodeToString(sum.Sum(nil)))}, err
}

// ctxReader is a reader that fails once its context ends.
type ctxReader struct {
	ctx context.Context //nolint:containedctx // it lives for one call, which reads to the end
	r   io.Reader
}

func (p *ctxReader) Read(b []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, context.Cause(p.ctx)
	}
	return p.r.Read(b)
}
