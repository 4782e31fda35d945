package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// ask returns what a memory answers over one connection.
func ask(t *testing.T, m *memory) func(line string) string {
	here, there := net.Pipe()
	go m.answer(there)
	t.Cleanup(func() { here.Close() })
	answers := bufio.NewScanner(here)
	return func(line string) string {
		_, err := fmt.Fprintln(here, line)
		require.NoError(t, err)
		require.True(t, answers.Scan())
		return answers.Text()
	}
}

func TestMemoryIsVerified(t *testing.T) {
	const pages = 100
	for _, name := range []string{"uniform", "sparse", "hot", "sequential"} {
		m, err := fill(private, pages*pageSize, 0, 7)
		require.NoError(t, err)
		m.next, err = pattern(name, pages)
		require.NoError(t, err)
		say := ask(t, m)
		require.Equal(t, "100 0", say("verify"))
		for range 1000 {
			require.Equal(t, "ok", say("touch"))
		}
		require.Equal(t, "100 0", say("verify"))
		m.pages.(mapping).page(3)[17] ^= 1
		m.generations[5]++ // its last write is lost
		require.Equal(t, "100 2", say("verify"))
	}
}

func TestKinds(t *testing.T) {
	for _, kind := range []string{private, "anonymous", "memfd", "sysv", filepath.Join(t.TempDir(), "file")} {
		m, err := fill(kind, 3*pageSize, 0, 1)
		require.NoError(t, err, kind)
		require.Equal(t, "3 0", ask(t, m)("verify"), kind)
	}
}

func TestPatterns(t *testing.T) {
	const pages, touches = 1000, 100000
	count := func(name string) (first int) {
		next, err := pattern(name, pages)
		require.NoError(t, err)
		for range touches {
			if next() < pages/10 {
				first++
			}
		}
		return first
	}
	require.InDelta(t, touches/10, count("uniform"), touches/50)
	require.InDelta(t, touches*0.91, count("hot"), touches/50)
	require.Equal(t, touches/10, count("sequential"))
	_, err := pattern("backwards", pages)
	require.Error(t, err)
	next, err := pattern("hot", 1)
	require.NoError(t, err)
	require.Zero(t, next())
}

func TestWords(t *testing.T) {
	m, err := fill(private, pageSize, 0, 1)
	require.NoError(t, err)
	say := ask(t, m)
	require.Equal(t, "pong 1", say("ping"))
	require.Equal(t, "pong 2", say("ping"))
	require.Equal(t, "ok", say("rate 12.5"))
	require.InDelta(t, 12.5, m.rate, 0)
	require.Equal(t, "no such rate", say("rate -1"))
	require.Equal(t, "no such rate", say("rate NaN"))
	require.Equal(t, "no such word", say("hello"))
	_, err = fill(private, 1, 0, 1)
	require.Error(t, err)
}

func TestFiles(t *testing.T) {
	dir := t.TempDir()
	m, err := fill(dir, 1000*pageSize, 7, 1)
	require.NoError(t, err)
	m.next, err = pattern("uniform", 1000)
	require.NoError(t, err)
	say := ask(t, m)
	for range 100 {
		require.Equal(t, "ok", say("touch"))
	}
	require.Equal(t, "1000 0", say("verify"))
	require.NoError(t, os.Chmod(m.pages.(*files).name(3), 0o600))
	require.Equal(t, "1000 143", say("verify"), "all pages of the file")
	require.NoError(t, os.Remove(m.pages.(*files).name(0)))
	require.Equal(t, "1000 286", say("verify"))
	_, err = fill(dir, 10*pageSize, 11, 1)
	require.Error(t, err)
}
