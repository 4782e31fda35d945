package sharing

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/state"
)

type inode struct{ device, number uint64 }

// CheckDescriptors fails if p and another pod have the same pipe or deleted file open. The dump of each would have its content, so
// the pipe's data would come twice, and the file would become two.
func (s *Volumes) CheckDescriptors(p state.Pod) error {
	sharers := s.sharers(p)
	if len(sharers) == 0 {
		return nil
	}
	own, err := s.dumpedFiles(p)
	if err != nil {
		return err
	}
	for _, other := range sharers {
		theirs, err := s.dumpedFiles(other)
		if err != nil {
			return err
		}
		for id, path := range own {
			if theirs[id] != "" {
				return fmt.Errorf("pods %s and %s both have %s open, and a move can't keep a pipe or a deleted file between pods", p.Name, other.Name, path)
			}
		}
	}
	return nil
}

// dumpedFiles returns the paths of a pod's open pipes and deleted files.
func (s *Volumes) dumpedFiles(p state.Pod) (map[inode]string, error) {
	found := map[inode]string{}
	err := process.Each(s.Cgroups, p, func(_ string, pid int) error {
		links, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, link := range links {
			var st unix.Stat_t
			if unix.Stat(link, &st) != nil { // it was just closed
				continue
			}
			if kind := st.Mode & unix.S_IFMT; kind == unix.S_IFIFO || kind == unix.S_IFREG && st.Nlink == 0 {
				found[inode{st.Dev, st.Ino}], _ = os.Readlink(link) // likewise
			}
		}
		return err
	})
	return found, err
}
