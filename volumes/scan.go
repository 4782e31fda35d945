package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// A Manifest is the state of an upper in one round: for each file, the metadata that reveals a change. The zero Manifest is
// empty, so a round that starts from it ships everything. A Manifest is valid only in the process that made it.
type Manifest struct {
	files map[string]record
	order []string     // directories before their contents
	round state.Digest // digest of the snapshot that brought a receiver to this state; "" if none did
	has   *contents    // the receiver's files; nil if there is no receiver
}

// Files returns the number of files of any type, including the root.
func (m Manifest) Files() int { return len(m.files) }

// Bytes returns the disk space that the files' content takes.
func (m Manifest) Bytes() int64 {
	var total int64
	for _, r := range m.files {
		total += r.blocks * 512 // stat(2): st_blocks counts 512 bytes, whatever the file system's block is
	}
	return total
}

// Largest returns the size of the largest file, in bytes.
func (m Manifest) Largest() (size int64) {
	for _, r := range m.files {
		size = max(size, r.size)
	}
	return size
}

// groups returns the names of hard-linked files, by inode.
func (m Manifest) groups() map[uint64][]string {
	groups := make(map[uint64][]string)
	for _, name := range m.order {
		if r := m.files[name]; r.linked() {
			groups[r.ino] = append(groups[r.ino], name)
		}
	}
	return groups
}

// A record identifies a file and its version. Content, attributes and link target can't change without updating the change
// time, except through a shared mapping or within one tick of the file system's clock.
type record struct {
	ino, nlink, rdev uint64
	mode, uid, gid   uint32
	size, blocks     int64
	mtime, ctime     unix.Timespec
	born             int64 // birth time in Unix nanoseconds; 0 if the file system has none, or the record is from a peer
	unsure           bool  // it may have changed since without new timestamps: compare it again
}

// same reports whether the receiver's copy of old is still up to date.
func (r record) same(old record) bool {
	r.unsure = false      // this round's flag says nothing about the previous round
	r.blocks = old.blocks // the block count changes during write-back
	return r == old
}

// is reports whether two records describe the same file. The inode number is not enough: ext4 reuses it for the next new file.
func (r *record) is(other record) bool { return r.ino == other.ino && r.born == other.born }

func (r *record) kind() uint32 { return r.mode & unix.S_IFMT }
func (r *record) isDir() bool  { return r.kind() == unix.S_IFDIR }

// isWhiteout reports whether the file hides a name in the layers below: overlayfs.rst, "Whiteouts and opaque directories".
func (r *record) isWhiteout() bool { return r.kind() == unix.S_IFCHR && r.rdev == 0 }
func (r *record) linked() bool     { return r.nlink > 1 && !r.isDir() && !r.isWhiteout() }
func (r *record) isPlain() bool    { return r.kind() == unix.S_IFREG && !r.linked() }

// Doubt makes the next round compare the files that changed after since again. A write in progress at that time may have
// continued while the file was read: the kernel updates timestamps when a write begins, not when it ends.
func (m Manifest) Doubt(since time.Time) {
	for name, r := range m.files {
		if !r.unsure && time.Unix(r.ctime.Unix()).After(since.Add(-tick)) {
			r.unsure = true
			m.files[name] = r
		}
	}
}

// Trust lets the next round skip every file whose timestamps are unchanged. The caller guarantees that no file is written from
// before the round that returned m until the next round ends.
func (m Manifest) Trust() {
	for name, r := range m.files {
		if r.unsure {
			r.unsure = false
			m.files[name] = r
		}
	}
}

// tick is longer than one step of the clock for file timestamps. A step is 10 ms at CONFIG_HZ=100, before the fine-grained
// timestamps of Linux 6.13.
const tick = 50 * time.Millisecond

// recordAt returns the record of a name in dir, or of dir itself if base is "". started is the start time of the scan.
func recordAt(dir int, base string, started time.Time) (record, error) {
	r, err := statAt(dir, base)
	return r.scanned(started), err
}

// statAt returns the unfiltered record of a name in dir.
func statAt(dir int, base string) (record, error) {
	var st unix.Statx_t
	const how = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_EMPTY_PATH
	if err := unix.Statx(dir, base, how, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st); err != nil {
		return record{}, err
	}
	timespec := func(t unix.StatxTimestamp) unix.Timespec { return unix.Timespec{Sec: t.Sec, Nsec: int64(t.Nsec)} }
	r := record{
		ino: st.Ino, nlink: uint64(st.Nlink), rdev: unix.Mkdev(st.Rdev_major, st.Rdev_minor), mode: uint32(st.Mode), uid: st.Uid, gid: st.Gid,
		size: int64(st.Size), blocks: int64(st.Blocks), mtime: timespec(st.Mtime), ctime: timespec(st.Ctime),
	}
	if st.Mask&unix.STATX_BTIME != 0 {
		r.born = st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
	}
	return r, nil
}

// scanned adjusts a record for a scan that began at started. It marks recently changed files as unsure.
func (r record) scanned(started time.Time) record {
	if r.isWhiteout() {
		// Overlayfs makes all whiteouts hard links to one inode, which changes with every new whiteout.
		return record{mode: r.mode & unix.S_IFMT}
	}
	margin := tick
	if r.ctime.Nsec == 0 {
		margin = 2 * time.Second // the file system may store whole seconds, as ext4 does with 128-byte inodes
	}
	r.unsure = time.Unix(r.ctime.Unix()).After(started.Add(-margin))
	return r
}

// Scan reads the metadata of all files in an upper, but no content. The upper may change meanwhile.
func Scan(ctx context.Context, upper string) (Manifest, error) { return scan(ctx, upper, 0) }

// scan is Scan with a guess at the number of files.
func scan(ctx context.Context, upper string, files int) (Manifest, error) {
	fd, err := unix.Open(upper, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return Manifest{}, fmt.Errorf("scanning %s: %w", upper, err)
	}
	s := scanner{ctx: ctx, started: time.Now(), Manifest: Manifest{files: make(map[string]record, files), order: make([]string, 0, files)}}
	if err := s.directory(os.NewFile(uintptr(fd), upper), "."); err != nil {
		return Manifest{}, fmt.Errorf("scanning %s: %w", upper, err)
	}
	return s.Manifest, nil
}

type scanner struct {
	Manifest
	ctx     context.Context
	started time.Time
}

// directory records dir and all below it, and closes it.
func (s *scanner) directory(dir *os.File, name string) error {
	defer dir.Close()
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	if len(name) > maxPath {
		return fmt.Errorf("%w: a path of %d bytes, the longest that can be moved is %d: %s", ErrTooLarge, len(name), maxPath, shorten(name))
	}
	fd := int(dir.Fd())
	r, err := recordAt(fd, "", s.started)
	if err != nil {
		return err
	}
	s.add(name, r)
	names, err := dir.Readdirnames(-1)
	if err != nil && !errors.Is(err, unix.ENOENT) { // deleted meanwhile
		return err
	}
	slices.Sort(names)
	prefix := name + "/"
	if name == "." {
		prefix = ""
	}
	for _, base := range names {
		if err := s.file(fd, base, prefix+base); err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) file(dir int, base, name string) error {
	r, err := recordAt(dir, base, s.started)
	if err != nil {
		return unlessGone(fmt.Errorf("%s: %w", name, err))
	}
	if !r.isDir() {
		s.add(name, r)
		return nil
	}
	sub, err := openBeneath(dir, base, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
	if err != nil {
		return unlessGone(fmt.Errorf("%s: %w", name, err))
	}
	return s.directory(os.NewFile(uintptr(sub), base), name)
}

func (s *scanner) add(name string, r record) {
	s.files[name] = r
	s.order = append(s.order, name)
}

// unlessGone ignores an error caused by a running pod deleting or replacing the file.
func unlessGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

func isGone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ESTALE)
}
