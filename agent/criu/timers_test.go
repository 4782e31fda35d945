package criu

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

// timer is a timerfd in an image. A periodic one fires every second.
type timer struct {
	flags, ticks, left uint64
	periodic           bool
}

// set returns timers that were set with those flags and are due.
func set(flags ...uint64) (all []timer) {
	for _, f := range flags {
		all = append(all, timer{flags: f, left: 1})
	}
	return all
}

// imageOf builds an image of open files: one that is not a timer, and these timers.
func imageOf(timers ...timer) []byte {
	image := binary.LittleEndian.AppendUint32(nil, commonMagic)
	image = binary.LittleEndian.AppendUint32(image, filesMagic)
	add := func(entry []byte) {
		image = binary.LittleEndian.AppendUint32(image, uint32(len(entry)))
		image = append(image, entry...)
	}
	varint := func(b []byte, field protowire.Number, v uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
	}
	other := varint(nil, 1, 6)
	add(protowire.AppendBytes(protowire.AppendTag(other, 3, protowire.BytesType), varint(nil, settimeField, 1)))
	for i, t := range timers {
		entry := varint(nil, 1, uint64(i))
		entry = protowire.AppendBytes(protowire.AppendTag(entry, 3, protowire.BytesType), varint(nil, settimeField, 1)) // fown
		interval := uint64(0)
		if t.periodic {
			interval = 1
		}
		for i, value := range []uint64{1, t.ticks, t.flags, 0, t.left, interval, 0} {
			entry = varint(entry, protowire.Number(4+i), value)
		}
		add(protowire.AppendBytes(protowire.AppendTag(varint(nil, 1, 17), timerField, protowire.BytesType), entry))
	}
	return image
}

func TestTimersAreMended(t *testing.T) {
	before := append(set(0, 1, 3, 1, 2),
		timer{ticks: 1, periodic: true}, timer{flags: 1, ticks: 5, periodic: true}, // periodic, and have fired
		timer{periodic: true}, timer{ticks: 1}, timer{left: 7, ticks: 1, periodic: true}) // are not armed; have fired once; are due again
	after := append(set(0, 0, 3, 0, 2),
		timer{ticks: 1, left: 1, periodic: true}, timer{ticks: 5, left: 1, periodic: true},
		timer{periodic: true}, timer{ticks: 1}, timer{left: 7, ticks: 1, periodic: true})
	dir := t.TempDir()
	require.NoError(t, fixTimers(dir), "without an image there is nothing to do")
	path := filepath.Join(dir, filesImage)
	require.NoError(t, os.WriteFile(path, imageOf(before...), 0o600))
	for range 2 {
		require.NoError(t, fixTimers(dir))
		changed, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, imageOf(after...), changed)
	}
}

func TestOtherImagesAreRefused(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, filesImage)
	whole := imageOf(set(1, 1)...)
	for size := range whole {
		require.NoError(t, os.WriteFile(path, whole[:size], 0o600))
		if err := fixTimers(dir); err == nil {
			entry, _ := timerFixes(whole[:size])
			require.Less(t, len(entry), 2, "cut between two entries")
		}
	}
	require.ErrorIs(t, mendTimersOf(t, []byte("something else")), errImage)
}

func mendTimersOf(t *testing.T, image []byte) error {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, filesImage), image, 0o600))
	return fixTimers(dir)
}

func FuzzTimers(f *testing.F) {
	f.Add(imageOf())
	f.Add(imageOf(set(1, 0, 200)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		fixes, err := timerFixes(data)
		if err != nil {
			require.Empty(t, fixes)
		}
		for at, value := range fixes {
			require.EqualValues(t, 1-value, data[at])
		}
	})
}
