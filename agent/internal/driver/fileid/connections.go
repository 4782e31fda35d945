package fileid

import (
	"bytes"
	"context"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
)

const (
	sqliteMessage = "database disk image is malformed" // for SQLITE_CORRUPT, and so part of every build
	journalSuffix = "-journal\x00"
	maxCode       = 512 << 20 // of a program or library, searched for the message
	maxAnswers    = 1 << 14
)

// Finder finds the open files of pods. It remembers its slow searches, so that a pause does not repeat them. The zero value is
// ready for use.
type Finder struct {
	binaries    answers[binary]    // whether it contains SQLite
	connections answers[candidate] // whether it is a database
}

type binary struct {
	device, inode uint64
	changed       unix.Timespec
}

// candidate is a descriptor of a file that may be a database.
type candidate struct {
	pod, link, path string
	use
}

// connected returns which of a process's candidates it has an SQLite connection to. Each connection keeps the path of its journal
// in memory, in any journal mode, and from before it opens the database (sqlite3PagerOpen in SQLite's pager.c).
func (f *Finder) connected(ctx context.Context, pid int, candidates []candidate) ([]bool, error) {
	connected, complete := make([]bool, len(candidates)), true
	for i, c := range candidates {
		answer, known := f.connections.get(c)
		connected[i], complete = answer, complete && known
	}
	if complete {
		return connected, nil
	}
	inMemory := map[string]bool{} // by name alone, since SQLite before 3.10 keeps symbolic links in the path
	for _, c := range candidates {
		inMemory[filepath.Base(c.path)] = false
	}
	journals := searcher{text: journalSuffix, found: func(path []byte) {
		name := string(path[bytes.LastIndexByte(path, '/')+1:])
		if _, wanted := inMemory[name]; wanted {
			inMemory[name] = true
		}
	}}
	if f.mayHaveSQLite(pid) {
		if err := process.CopyMemory(ctx, &journals, pid); err != nil {
			return nil, err
		}
	}
	for i, c := range candidates {
		connected[i] = inMemory[filepath.Base(c.path)]
		f.connections.set(c, connected[i])
	}
	return connected, nil
}

// mayHaveSQLite searches the program and libraries of a process. Their names don't tell, since SQLite is often linked statically.
// What can't be searched counts as a match, which only costs a search of the memory.
func (f *Finder) mayHaveSQLite(pid int) bool {
	mappings, err := process.Mappings(pid)
	return err != nil || slices.ContainsFunc(mappings, func(m process.Mapping) bool {
		if !m.Executable || m.Shared { // shared code is that of a JIT compiler
			return false
		}
		var st unix.Stat_t
		if unix.Stat(m.Link(pid), &st) != nil || st.Size > maxCode {
			return true
		}
		b := binary{st.Dev, st.Ino, st.Ctim}
		found, known := f.binaries.get(b)
		if !known {
			if found, err = containsSQLite(m.Link(pid)); err != nil {
				return true
			}
			f.binaries.set(b, found)
		}
		return found
	})
}

func containsSQLite(link string) (found bool, err error) {
	code, err := openRegular(link)
	if err != nil {
		return false, err
	}
	defer code.Close()
	_, err = io.Copy(&searcher{text: sqliteMessage, found: func([]byte) { found = true }}, io.LimitReader(code, maxCode))
	return found, err
}

// searcher finds a text in what is written to it. found gets the bytes before each match, enough for a slash and a file name.
type searcher struct {
	text   string
	found  func(before []byte)
	window []byte
}

func (s *searcher) Write(data []byte) (int, error) {
	const before = unix.NAME_MAX + 1
	kept := s.window[max(0, len(s.window)-before-len(s.text)):]
	s.window = append(append(s.window[:0], kept...), data...)
	for at := max(0, len(kept)-len(s.text)+1); ; at++ {
		ahead := bytes.Index(s.window[at:], []byte(s.text))
		if ahead < 0 {
			return len(data), nil
		}
		at += ahead
		s.found(s.window[max(0, at-before):at])
	}
}

// answers is a cache that starts again when it is full.
type answers[K comparable] struct {
	mu    sync.Mutex
	known map[K]bool
}

func (a *answers[K]) get(key K) (answer, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	answer, known = a.known[key]
	return answer, known
}

func (a *answers[K]) set(key K, answer bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.known == nil || len(a.known) >= maxAnswers {
		a.known = map[K]bool{}
	}
	a.known[key] = answer
}

// Forget makes the next search of a pod look at its memory again. A descriptor may have been reopened since the last one.
func (f *Finder) Forget(uid string) {
	f.connections.mu.Lock()
	defer f.connections.mu.Unlock()
	maps.DeleteFunc(f.connections.known, func(c candidate, _ bool) bool { return c.pod == uid })
}
