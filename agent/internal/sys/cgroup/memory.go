package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// OfFreezer returns the cgroup whose [Freezer.Path] is dir. ok is false if dir is not such a path.
func OfFreezer(dir string) (g Group, ok bool) {
	g = At("/")
	path, ok := strings.CutPrefix(dir, g.Dir("freezer")+"/")
	g.path += path
	return g, ok
}

// WorkingSet returns the bytes of memory that are charged to the cgroup, less the inactive page cache, which the kernel
// reclaims first. The kubelet reports the same figure.
func (g Group) WorkingSet() (int64, error) { return g.usageWithout("inactive_file") }

// Unreclaimable returns the bytes of memory that are charged to the cgroup, less all caches that the kernel drops before an
// OOM kill.
func (g Group) Unreclaimable() (int64, error) {
	return g.usageWithout("inactive_file", "active_file", "slab_reclaimable")
}

// MemoryLimit returns the cgroup's own limit in bytes, if it has one.
func (g Group) MemoryLimit() (bytes int64, ok bool) {
	text, _ := os.ReadFile(g.memoryFile()) // the root of v2 has none
	bytes, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return bytes, err == nil && bytes < 1<<62 // v1 has a huge number for no limit
}

func (g Group) usageWithout(caches ...string) (int64, error) {
	dir := g.Dir("memory")
	text, err := os.ReadFile(filepath.Join(dir, "memory.stat"))
	if err != nil {
		return 0, err
	}
	stat := parseCounters(string(text))
	usageFile, prefix := "memory.usage_in_bytes", "total_"
	if g.v2 {
		usageFile, prefix = "memory.current", ""
	}
	var cached int64
	for _, name := range caches {
		cached += stat[prefix+name]
	}
	text, err = os.ReadFile(filepath.Join(dir, usageFile))
	if g.v2 && errors.Is(err, os.ErrNotExist) { // the root has no memory.current
		return max(stat["anon"]+stat["file"]-cached, 0), nil
	}
	if err != nil {
		return 0, err
	}
	usage, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("reading %s: %w", filepath.Join(dir, usageFile), err)
	}
	return max(usage-cached, 0), nil
}

// parseCounters reads lines of a name and a number, and skips all others.
func parseCounters(text string) map[string]int64 {
	counters := map[string]int64{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n >= 0 {
			counters[name] = n
		}
	}
	return counters
}
