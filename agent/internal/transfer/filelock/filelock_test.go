package filelock

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/fixture"
)

func FuzzParseLock(f *testing.F) {
	file := fileID{"fe:01", 1180}
	known := map[string]lock{
		"1: FLOCK  ADVISORY  WRITE 359 fe:01:1180 0 EOF":    {file: file, kind: kindFlock, mode: unix.F_WRLCK, pid: 359},
		"2: OFDLCK ADVISORY  READ -1 fe:01:1180 5 14":       {file: file, kind: kindOFD, mode: unix.F_RDLCK, pid: -1, start: 5, length: 10},
		"1: -> FLOCK  ADVISORY  WRITE 360 fe:01:1180 0 EOF": {},
		"3: POSIX  ADVISORY  WRITE 359 fe:01:1180 0 EOF":    {},
	}
	for line := range known {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		got, ok := parseLock(line)
		if !ok {
			got = lock{}
		}
		require.Equal(t, ok, got.kind != 0)
		if want, seed := known[line]; seed {
			require.Equal(t, want, got)
		}
	})
}

func TestALockGoesToTheMappingOfItsTaker(t *testing.T) {
	reader, writer := &holder{mappings: []mapping{{pid: 7}}}, &holder{mappings: []mapping{{pid: 8}}}
	var r Report
	r.assign(lock{kind: kindFlock, pid: 8}, 1, []*holder{reader, writer})
	require.Equal(t, []*holder{writer}, r.holders)
	require.Empty(t, r.Harms)
	r.assign(lock{kind: kindOFD, pid: -1}, 1, []*holder{reader, writer})
	require.Len(t, r.Harms, 1)
	require.Empty(t, reader.locks)
}

func TestADescriptorKeepsOnlyItsOwnMappings(t *testing.T) {
	own, other := &holder{open: 1, mappings: []mapping{{fd: 3}}}, &holder{open: 2, mappings: []mapping{{fd: -1}}}
	var r Report
	require.Equal(t, []*holder{other}, r.link(1, []*holder{own, other}))
	require.Equal(t, Report{holders: []*holder{own}}, r)

	unknown := []*holder{{mappings: []mapping{{fd: -1}}}}
	r = Report{}
	require.Equal(t, unknown, r.link(0, unknown))
	require.Empty(t, r.holders)
	require.Len(t, r.Notes, 1)
}

// CRIU reads this file, in a checkpoint too.
func TestFormatOfMappedLocks(t *testing.T) {
	for name, h := range map[string]holder{
		"mapped-locks":       {locks: []lock{{kind: kindOFD, mode: unix.F_WRLCK, start: 5, length: 10}}, mappings: []mapping{{7, 0x7f00a000, -1}}},
		"mapped-descriptors": {mappings: []mapping{{7, 0x7f00a000, 3}, {8, 0x7f00a000, -1}}},
	} {
		text, err := h.encode(func(pid int) (int, error) { return pid, nil })
		fixture.Format(t, name, func(dir string) error {
			return errors.Join(err, os.WriteFile(filepath.Join(dir, Image), text, 0o600))
		}, func(t *testing.T, dir string) {
			require.Equal(t, string(fixture.Read(t, dir, Image)), string(text))
		})
	}
}
