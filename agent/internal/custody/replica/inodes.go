package replica

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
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
	text, err := bounded.ReadRecord(dir + layoutSuffix)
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
	if l == nil || err != nil || inodes.UsableFor(to) != nil {
		return err
	}
	size, _, errFrom := disk.Usage(from)
	replaced, _, errTo := disk.Usage(to)
	if err := errors.Join(errFrom, errTo); err != nil {
		return err
	}
	if err := disk.CheckImageRoom(to, size-replaced); err != nil {
		return err
	}
	return filesync.Number(ctx, to, *l)
}

// prepareOrUsePlain is prepare for a failover, which must not fail for lack of space: a plain directory needs only a rename.
func (rs *Store) prepareOrUsePlain(ctx context.Context, p state.Pod, to, from string) error {
	err := prepare(ctx, to, from)
	if !errors.Is(err, disk.ErrNoRoom) {
		return err
	}
	rs.Log.Warn("the inode and device numbers of a pod's files change in this failover; restart the pod if it uses SQLite", "pod", p.Name, "err", err)
	if inodes.OnImage(to) {
		return inodes.Remove(to)
	}
	return nil
}
