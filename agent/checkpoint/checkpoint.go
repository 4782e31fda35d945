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

// Checkpoint says what a checkpoint is of, and what it consists of.
type Checkpoint struct {
	Name string    `json:"name"`
	Pod  state.Pod `json:"pod"`  // as it was committed then
	Node string    `json:"node"` // on which it ran
	// Taken is when the pod stood still for it, and Paused for how long.
	Taken  time.Time     `json:"taken"`
	Paused time.Duration `json:"paused"`
	// Needs is what the pod needs of a host, in the words of who made the checkpoint.
	Needs json.RawMessage `json:"needs,omitempty"`
	// Standby says that it was made for the loss of its node, and is replaced by the next one.
	Standby bool `json:"standby,omitempty"`
	// Since is the standby that these files continue, "" if they are all.
	Since string `json:"since,omitempty"`
	// Pages says what the pod's memory adds up to, in the words of who made the checkpoint. It is empty if that is in the images.
	Pages json.RawMessage `json:"pages,omitempty"`
	// Trees says what the pod's files add up to, in the same words. Only standbys have it, and not those of an older release.
	Trees json.RawMessage `json:"fingerprints,omitempty"`
	Files []File          `json:"files"`
}

// File is a file of a checkpoint.
type File struct {
	Path   string       `json:"path"` // relative, with slashes
	Size   int64        `json:"size"`
	Digest state.Digest `json:"digest"`
}

// Size is how many bytes its files have.
func (c Checkpoint) Size() (n int64) {
	for _, f := range c.Files {
		n += f.Size
	}
	return n
}

// record is the file that makes a directory a checkpoint.
const record = "checkpoint.json"

// list finds the files in a directory.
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
			return fmt.Errorf("%s is no file", name)
		}
		one, err := digest(ctx, path)
		one.Path = filepath.ToSlash(name)
		all = append(all, one)
		return err
	})
	return all, err
}

// digest reads a file to its end.
func digest(ctx context.Context, path string) (File, error) {
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	n, err := io.Copy(sum, &patient{ctx, f})
	return File{Size: n, Digest: state.Digest("sha256:" + hex.EncodeToString(sum.Sum(nil)))}, err
}

// patient is a reader that ends with a context.
type patient struct {
	ctx context.Context //nolint:containedctx // it is that of one call, which reads to the end
	r   io.Reader
}

func (p *patient) Read(b []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, context.Cause(p.ctx)
	}
	return p.r.Read(b)
}
