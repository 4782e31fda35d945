//go:build root

package criu

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

type flagsOf func(pid int) ([]byte, error)

func (f flagsOf) Of(pid int) ([]byte, error) { return f(pid) }

func flagsInSmaps(pid int) ([]byte, error) {
	smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	return regexp.MustCompile(`(?ms)^(\w+-\w+) .*?^VmFlags:`).ReplaceAll(smaps, []byte("$1")), err
}

func TestDumpTakesTheFlagsThatItIsTold(t *testing.T) {
	ways(t, func(t *testing.T, s, _ *site) {
		c := s.start(t)
		mappings := func(flags flagsOf) ([]byte, error) {
			o := s.dump(t)
			o.Flags = flags
			require.NoError(t, o.Freezer.Freeze(limited(t)))
			d, err := StartDump(limited(t), o)
			require.NoError(t, err)
			if err := d.Run(limited(t), nil, nil); err != nil {
				return nil, err
			}
			return os.ReadFile(filepath.Join(o.Images, memoryPrefix+"1.img"))
		}
		found, err := mappings(func(int) ([]byte, error) { return nil, errors.ErrUnsupported })
		require.NoError(t, err)
		told, err := mappings(flagsInSmaps)
		require.NoError(t, err)
		require.Equal(t, found, told)
		_, err = mappings(func(int) ([]byte, error) { return []byte("1000-2000 rd\n"), nil })
		require.ErrorContains(t, err, "No flags were given")
		require.NoError(t, s.freezer().thaw())
		c.ask(t)
	})
}
