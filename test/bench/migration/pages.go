package migration

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// pageSize is that of the kernel's page tables, in bytes; larger pages are shown as so many of these.
const pageSize = 4 << 10

// An entry of /proc/PID/pagemap (Documentation/admin-guide/mm/pagemap.rst).
const (
	pagePresent = 1 << 63
	pageSwapped = 1 << 62
	pageFile    = 1 << 61 // of a file, or shared
)

// unique is the size of a cgroup's memory that only its processes have: pages that are present and not zero, each counted once
// however many processes map it, without those that are just a file's.
func unique(cgroup string) (int64, error) {
	c := counter{seen: map[string]bool{}, zero: make([]byte, pageSize)}
	err := filepath.WalkDir(cgroup, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "cgroup.procs" {
			return err
		}
		text, err := os.ReadFile(path)
		for pid := range strings.FieldsSeq(string(text)) {
			dir := filepath.Join("/proc", pid)
			counted := c.process(dir)
			if _, gone := os.Stat(dir); gone != nil { // a database's workers come and go
				continue
			}
			err = errors.Join(err, counted)
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("counting the pod's pages: %w", err)
	}
	return c.pages * pageSize, nil
}

// counter counts pages that are not zero.
type counter struct {
	pages int64
	seen  map[string]bool // memory that processes share
	zero  []byte
}

// process counts those of the process with that directory in /proc.
func (c *counter) process(dir string) error {
	maps, err := os.ReadFile(filepath.Join(dir, "maps"))
	if err != nil {
		return err
	}
	memory, err := os.Open(filepath.Join(dir, "mem"))
	if err != nil {
		return err
	}
	defer memory.Close()
	pagemap, err := os.Open(filepath.Join(dir, "pagemap"))
	if err != nil {
		return err
	}
	defer pagemap.Close()
	for line := range strings.Lines(string(maps)) {
		m, ok := parseMapping(line)
		switch {
		case !ok:
		case m.shared != "":
			err = c.shared(filepath.Join(dir, "map_files", fmt.Sprintf("%x-%x", m.start, m.end)), m.shared)
		default:
			err = c.private(m, memory, pagemap)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// private counts what the process alone has of a mapping.
func (c *counter) private(m mapping, memory, pagemap io.ReaderAt) error {
	const chunk = 256 // pages
	entries, page := make([]byte, chunk*8), make([]byte, pageSize)
	for at := m.start; at < m.end; at += chunk * pageSize {
		entries := entries[:min(chunk, (m.end-at)/pageSize)*8]
		if _, err := pagemap.ReadAt(entries, int64(at/pageSize*8)); err != nil {
			return fmt.Errorf("looking which pages are there: %w", err)
		}
		for i := 0; i < len(entries); i += 8 {
			entry := binary.LittleEndian.Uint64(entries[i:])
			if entry&(pagePresent|pageSwapped) == 0 || entry&pageFile != 0 {
				continue
			}
			if _, err := memory.ReadAt(page, int64(at)+int64(i/8)*pageSize); err != nil {
				continue // given back since
			}
			c.count(page)
		}
	}
	return nil
}

// shared counts memory that is a file's without a name, unless another process that maps it was there first. Not all of its
// pages are mapped by somebody.
func (c *counter) shared(link, identity string) error {
	if c.seen[identity] {
		return nil
	}
	c.seen[identity] = true
	f, err := os.Open(link)
	if err != nil {
		return err
	}
	defer f.Close()
	page := make([]byte, pageSize)
	for at := int64(0); ; at += pageSize {
		// A read of a hole fills it with nothing, but takes its time.
		if at, err = unix.Seek(int(f.Fd()), at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("looking which pages are there: %w", err)
		}
		if n, err := f.ReadAt(page, at); err != nil && !errors.Is(err, io.EOF) {
			return err
		} else {
			c.count(page[:n])
		}
	}
}

func (c *counter) count(page []byte) {
	if !bytes.Equal(page, c.zero[:len(page)]) {
		c.pages++
	}
}

// mapping is a line of /proc/PID/maps.
type mapping struct {
	start, end uint64
	shared     string // what it is, if other processes may have the same: System V, memfd, tmpfs; "" if it is private, or a file's
}

// parseMapping reads such a line (proc_pid_maps(5)).
func parseMapping(line string) (m mapping, ok bool) {
	fields := strings.Fields(line)
	if len(fields) < 5 {
		return m, false
	}
	from, to, _ := strings.Cut(fields[0], "-")
	var err1, err2 error
	m.start, err1 = strconv.ParseUint(from, 16, 64)
	m.end, err2 = strconv.ParseUint(to, 16, 64)
	of := ""
	if len(fields) > 5 {
		of = fields[5]
	}
	if err1 != nil || err2 != nil || strings.HasPrefix(of, "[v") { // the kernel's own
		return m, false
	}
	for _, memory := range []string{"/dev/zero", "/memfd:", "/SYSV", "/dev/shm/"} {
		if strings.HasPrefix(of, memory) && strings.HasSuffix(fields[1], "s") {
			m.shared = fields[3] + ":" + fields[4]
		}
	}
	return m, true
}
