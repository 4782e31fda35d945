package memory

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func readMaps(t *testing.T, text string) []mapping {
	t.Helper()
	file := filepath.Join(t.TempDir(), "maps")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	fd, err := unix.Open(file, unix.O_RDONLY, 0)
	require.NoError(t, err)
	defer unix.Close(fd)
	var r mapsReader
	list, err := r.read(fd)
	require.NoError(t, err)
	return list
}

func TestMappingsAreRead(t *testing.T) {
	list := readMaps(t, `00400000-00401000 r-xp 00001000 fd:01 1234                               /bin/a (deleted) b
00600000-00601000 rw-p 00000000 00:00 0                                  [heap]
7f0000000000-7f0000200000 rw-p 00000000 00:0f 77                         /anon_hugepage (deleted)
7f0000200000-7f0000400000 rw-s 00003000 00:01 99                         /dev/zero (deleted)
7f0000400000-7f0000401000 ---p 00000000 00:00 0
7f0000401000-7f0000402000 rw-s 00000000 00:01 99                         /SYSV00000000 (deleted)
7ffff7fc0000-7ffff7fc4000 r--p 00000000 00:00 0                          [vvar]
7ffff7fc4000-7ffff7fc6000 r--p 00000000 00:00 0                          [vvar_vclock]
7ffff7fc6000-7ffff7fc8000 r-xp 00000000 00:00 0                          [vdso]
7ffffffde000-7ffffffff000 rw-p 00000000 00:00 0                          [stack]
ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0                  [vsyscall]
`)
	require.Equal(t, []mapping{
		{span: span{0x400000, 0x401000}, private: true, code: true, offset: 0x1000, object: objectKey{device: 0xfd<<32 | 1, inode: 1234}},
		{span: span{0x600000, 0x601000}, private: true, anonymous: true},
		{span: span{0x7f0000000000, 0x7f0000200000}, private: true, ownHuge: true, object: objectKey{device: 0xf, inode: 77}},
		{span: span{0x7f0000200000, 0x7f0000400000}, offset: 0x3000, object: objectKey{device: 1, inode: 99}},
		{span: span{0x7f0000400000, 0x7f0000401000}, private: true, anonymous: true},
		{span: span{0x7f0000401000, 0x7f0000402000}, object: objectKey{inode: 99, systemV: true}},
		{span: span{0x7ffffffde000, 0x7ffffffff000}, private: true, anonymous: true},
	}, list)
	require.Empty(t, readMaps(t, ""))
}

func TestThousandsOfMappingsAreRead(t *testing.T) {
	const n = 20000
	var text strings.Builder
	for i := range n {
		text.WriteString(fmt.Sprintf("%08x-%08x rw-p 00000000 00:00 0 \n", 2*i<<12, (2*i+1)<<12))
	}
	list := readMaps(t, text.String())
	require.Len(t, list, n)
	require.Equal(t, span{2 * (n - 1) << 12, (2*(n-1) + 1) << 12}, list[n-1].span)
}

// TestMappingsThatRepeatThemselves covers a list that changes while it is read, and so shows a grown mapping twice.
func TestMappingsThatRepeatThemselves(t *testing.T) {
	list := readMaps(t, `00600000-00601000 rw-p 00000000 00:00 0
00600000-00602000 rw-p 00000000 00:00 0
00603000-00604000 rw-p 00000000 00:00 0
`)
	require.Len(t, list, 2)
	require.Equal(t, span{0x603000, 0x604000}, list[1].span)
}

func FuzzMapping(f *testing.F) {
	f.Add("00400000-00401000 r-xp 00001000 fd:01 1234   /bin/a")
	f.Add("- - : ")
	f.Fuzz(func(_ *testing.T, line string) { parseMapping([]byte(line)) })
}
