package criu

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

// pagemapImage builds a pagemap in CRIU's format. Each entry is address, pages, flags.
func pagemapImage(entries ...[3]uint64) []byte {
	image := binary.LittleEndian.AppendUint32(nil, commonMagic)
	image = binary.LittleEndian.AppendUint32(image, pagemapMagic)
	add := func(message []byte) {
		image = binary.LittleEndian.AppendUint32(image, uint32(len(message)))
		image = append(image, message...)
	}
	add(protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 7)) // pages_id
	for _, e := range entries {
		var m []byte
		for i, field := range []protowire.Number{vaddrField, fewPagesField, flagsField, pagesField} {
			m = protowire.AppendTag(m, field, protowire.VarintType)
			m = protowire.AppendVarint(m, [...]uint64{e[0], e[1] & 0xffffffff, e[2], e[1]}[i])
		}
		add(m)
	}
	return image
}

func TestLazyPagesAreFound(t *testing.T) {
	dir := t.TempDir()
	images := map[string][]byte{
		"pagemap-7.img":       pagemapImage([3]uint64{0x1000, 2, flagPresent}, [3]uint64{0x5000, 1 << 33, flagLazy}, [3]uint64{0x9000, 1, flagLazy | flagPresent}),
		"pagemap-12.img":      pagemapImage([3]uint64{0x4000, 3, flagLazy}),
		"pagemap-shmem-3.img": pagemapImage([3]uint64{0, 9, flagLazy}),
		"core-7.img":          []byte("another image"),
	}
	for name, content := range images {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	all := map[int][]Extent{}
	require.NoError(t, Pagemaps(dir, func(pid int, found []Extent) error {
		all[pid] = found
		return nil
	}))
	require.Equal(t, map[int][]Extent{7: {{0x1000, 2, false}, {0x5000, 1 << 33, true}, {0x9000, 1, false}}, 12: {{0x4000, 3, true}}}, all)

	require.ErrorIs(t, Pagemaps(dir, func(int, []Extent) error { return os.ErrClosed }), os.ErrClosed)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "pagemap-7.img"), images["pagemap-7.img"][:20], 0o600))
	require.ErrorIs(t, Pagemaps(dir, func(int, []Extent) error { return nil }), errPagemap)
}

func FuzzLazyPages(f *testing.F) {
	f.Add(pagemapImage([3]uint64{0x1000, 2, flagLazy}))
	f.Fuzz(func(t *testing.T, image []byte) {
		if found, err := parsePagemap(image); err == nil {
			require.LessOrEqual(t, len(found), len(image))
		}
	})
}
