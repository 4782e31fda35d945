package sleepstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/bounded"
)

// Seal writes the size and the digest of a pod's data to r.
func (s Store) Seal(ctx context.Context, uid string, r *Record) (err error) {
	if r.Bytes, r.Digest, err = s.digest(ctx, uid); err != nil {
		return err
	}
	return s.markVerified(uid)
}

func (s Store) digest(ctx context.Context, uid string) (bytes int64, digest string, err error) {
	sum := xxh3.New()
	err = s.eachFile(uid, func(name string, f *os.File) error {
		if !strings.Contains(name, "/") || ctx.Err() != nil { // connections and packets change while the pod sleeps
			return context.Cause(ctx)
		}
		n, err := io.Copy(sum, f)
		bytes += n
		fmt.Fprintf(sum, "\x00%s\x00%d\x00", name, n)
		return err
	})
	return bytes, fmt.Sprintf("xxh3:%x", sum.Sum128().Bytes()), err
}

func (s Store) verifiedFile(uid string) string { return s.Node.RunPath(node.SleepDir, uid) }

func (s Store) markVerified(uid string) error {
	return os.WriteFile(s.verifiedFile(uid), []byte(bootID()), 0o600)
}

// Verified reports whether a pod's data was sealed or verified within a day, and since the host booted.
func (s Store) Verified(uid string) bool {
	info, err := os.Stat(s.verifiedFile(uid))
	return err == nil && time.Since(info.ModTime()).Abs() < 24*time.Hour && s.sameBoot(uid)
}

// Doubt makes Verified false.
func (s Store) Doubt(uid string) {
	_ = os.Chtimes(s.verifiedFile(uid), time.Time{}, time.Unix(1, 0)) // it fails if that is so already
}

func (s Store) sameBoot(uid string) bool {
	boot, err := bounded.ReadRecord(s.verifiedFile(uid))
	return err == nil && string(boot) == bootID()
}

// Verify checks a pod's data against its record.
func (s Store) Verify(ctx context.Context, uid string, r Record) error {
	_, found, err := s.digest(ctx, uid)
	if err != nil {
		return err
	}
	if found != r.Digest {
		return fmt.Errorf("its memory is damaged, in %s on %s", s.Data(uid), s.Node.Name)
	}
	return s.markVerified(uid)
}

// Evict frees the page cache of a pod's data, which must have been synced. It spares the many small images that a wake reads first.
func (s Store) Evict(uid string) error {
	const spared = 64 << 10
	return s.eachFile(uid, func(_ string, f *os.File) error { return unix.Fadvise(int(f.Fd()), spared, 0, unix.FADV_DONTNEED) })
}

// eachFile refuses links and devices, through which another node could make this one write elsewhere.
func (s Store) eachFile(uid string, do func(name string, f *os.File) error) error {
	return fs.WalkDir(os.DirFS(s.Data(uid)), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if !d.Type().IsRegular() {
			return fmt.Errorf("%.200q in its memory is not a regular file", name)
		}
		f, err := os.Open(filepath.Join(s.Data(uid), name))
		if err != nil {
			return err
		}
		return errors.Join(do(name, f), f.Close())
	})
}

func bootID() string {
	id, _ := os.ReadFile(node.BootIDFile) // every Linux has it
	return strings.TrimSpace(string(id))
}
