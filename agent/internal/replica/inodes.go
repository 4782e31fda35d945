package replica

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/inodes"
)

// layoutSuffix names the file beside a replica's directory that says that it keeps its inode numbers. A replica is on no image:
// its files only note their numbers, and get them when they are copied to one.
const layoutSuffix = ".inodes"

func saveLayout(_ context.Context, dir string, l inodes.Layout) error {
	if saved, _ := readLayout(dir); saved != nil && *saved == l {
		return nil
	}
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return durable.WriteFile(dir+layoutSuffix, text, 0o600)
}

// readLayout returns nil for a directory that does not keep its inode numbers.
func readLayout(dir string) (l *inodes.Layout, err error) {
	text, err := os.ReadFile(dir + layoutSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	return l, err
}

// prepare puts the directory that will get a replica's files on an image, if they need one.
func prepare(ctx context.Context, to, from string) error {
	l, err := readLayout(from)
	if l == nil || err != nil {
		return err
	}
	return filesync.Number(ctx, to, *l)
}
