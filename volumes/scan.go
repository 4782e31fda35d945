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

// A Manifest is what one round knows of an upper: for each file, by what a change would be noticed. The zero
// Manifest knows nothing, and a round since then ships everything. It is good in the process that made it only.
type Manifest struct {
	files map[string]record
	order []string     // directories before what they hold
	round state.Digest // of the snapshot that brought a receiver to this state; "" if none did
	has   *contents    // of the receiver's files; nil if there is no receiver
}

// Files returns how many files of all types it knows, the root among them.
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

// groups are the names of the files that have several, by inode.
func (m Manifest) groups() map[uint64][]string {
	groups := make(map[uint64][]string)
	for _, name := range m.order {
		if r := m.files[name]; r.linked() {
			groups[r.ino] = append(groups[r.ino], name)
		}
	}
	return groups
}

// A record tells a file from what it was and from others. Content, attributes and link target can't change without
// the change time, except by stores through a shared mapping and within one tick of the file system's clock.
type record struct {
	ino, nlink, rdev uint64
	mode, uid, gid   uint32
	size, blocks     int64
	mtime, ctime     unix.Timespec
	born             int64 // in nanoseconds since 1970; 0 if the file system doesn't tell, or a peer has described it
	unsure           bool  // shipped in a state that can't be told from a later one: ship it again
}

// same says if nothing of what the receiver has of old needs to change.
func (r record) same(old record) bool {
	r.unsure = false      // of this round, it says nothing about the one before
	r.blocks = old.blocks // settled by the file system when it writes back
	return r == old
}

// is says that two records are of one file. Its number alone doesn't: ext4 gives that of a removed file to the next that is made.
func (r *record) is(other record) bool { return r.ino == other.ino && r.born == other.born }

func (r *record) kind() uint32 { return r.mode & unix.S_IFMT }
func (r *record) isDir() bool  { return r.kind() == unix.S_IFDIR }

// isWhiteout says if it hides a name of the layers below: overlayfs.rst, "Whiteouts and opaque directories".
func (r *record) isWhiteout() bool { return r.kind() == unix.S_IFCHR && r.rdev == 0 }
func (r *record) linked() bool     { return r.nlink > 1 && !r.isDir() && !r.isWhiteout() }
func (r *record) isPlain() bool    { return r.kind() == unix.S_IFREG && !r.linked() }

// Doubt has the next round look again at what has changed since a time: a write that was under way then may have gone on while the file
// was read. The kernel notes in a file when a write begins, and not when it ends.
func (m Manifest) Doubt(since time.Time) {
	for name, r := range m.files {
		if !r.unsure && time.Unix(r.ctime.Unix()).After(since.Add(-tick)) {
			r.unsure = true
			m.files[name] = r
		}
	}
}

// Trust is for who knows that nothing has written to a file since before the round that made m, nor will until the next one is over. That
// then reads no file again whose times are as they were.
func (m Manifest) Trust() {
	for name, r := range m.files {
		if r.unsure {
			r.unsure = false
			m.files[name] = r
		}
	}
}

// tick is longer than the clock by which file systems stamp changes takes from one value to the next: 10 ms
// at CONFIG_HZ=100, before the fine-grained stamps of Linux 6.13.
const tick = 50 * time.Millisecond

// recordAt looks at a name in a directory, or with "" at the directory, for a scan that started at some time.
func recordAt(dir int, base string, started time.Time) (record, error) {
	r, err := statAt(dir, base)
	return r.scanned(started), err
}

// statAt is all that the kernel tells of it.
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

// scanned is what a scan that started at some time keeps of it.
func (r record) scanned(started time.Time) record {
	if r.isWhiteout() {
		// Overlayfs makes all whiteouts names of one inode, which changes with every new name.
		return record{mode: r.mode & unix.S_IFMT}
	}
	margin := tick
	if r.ctime.Nsec == 0 {
		margin = 2 * time.Second // maybe a file system that counts seconds, as ext4 does with inodes of 128 bytes
	}
	r.unsure = time.Unix(r.ctime.Unix()).After(started.Add(-margin))
	return r
}

// Scan looks at all of an upper, which may change meanwhile, and reads no content.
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

// unlessGone drops an error that says that a running pod has deleted or replaced the file meanwhile.
func unlessGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

func isGone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ESTALE)
}
