package criu

import (
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/mm"
	"golang.org/x/sys/unix"
)

// Mapping is an address range. End is exclusive.
type Mapping struct{ Start, End uint64 }

// WipedOnFork returns the mappings of a dumped process that its children see as zeros (MADV_WIPEONFORK). pid is the PID
// inside the container.
func WipedOnFork(images string, pid int) (wiped []Mapping, err error) {
	err = changeImage(filepath.Join(images, memoryPrefix+strconv.Itoa(pid)+".img"), &mm.MmEntry{}, func(m *mm.MmEntry) edit {
		for _, area := range m.GetVmas() {
			if area.GetMadv()&(1<<unix.MADV_WIPEONFORK) != 0 { // criu/proc_parse.c, __parse_vmflags
				wiped = append(wiped, Mapping{Start: area.GetStart(), End: area.GetEnd()})
			}
		}
		return kept
	})
	if err != nil {
		return nil, fmt.Errorf("reading the mappings of process %d: %w", pid, err)
	}
	return wiped, nil
}
