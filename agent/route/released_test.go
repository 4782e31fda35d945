package route

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfDetours(t *testing.T) {
	fixture.Record(t, "detours", func(dir string, all []Detour) error {
		text, err := json.Marshal(all)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "detours.json"), text, 0o600))
	}, func(dir string) ([]Detour, error) {
		text, _ := os.ReadFile(filepath.Join(dir, "detours.json")) // ReadDetours refuses empty input
		return ReadDetours(bytes.NewReader(text))
	}, func(all *[]Detour) { (*all)[0].Left = time.Second })
}

func TestFormatOfUnreadPackets(t *testing.T) {
	want := Packets{bytes.Repeat([]byte("a"), 60), bytes.Repeat([]byte("b"), 300)}
	fixture.Format(t, "packets", func(dir string) error {
		var text bytes.Buffer
		return errors.Join(want.Write(&text), os.WriteFile(filepath.Join(dir, "unread.packets"), text.Bytes(), 0o600))
	}, func(t *testing.T, dir string) {
		all, err := ReadPackets(bytes.NewReader(fixture.Read(t, dir, "unread.packets")))
		require.NoError(t, err)
		require.Equal(t, want, all)
	})
}

func TestFormatOfDeviceAlias(t *testing.T) {
	want := record{"u1", []netip.Addr{netip.MustParseAddr("10.88.0.2"), netip.MustParseAddr("fd00::2")}, state{
		attached: true, held: true, diverted: netip.MustParseAddr("10.77.1.1"), gate: 2, behind: true, hasDetours: true, remnant: 0xab, epoch: 3,
	}}
	fixture.Format(t, "device-alias", func(dir string) error {
		return os.WriteFile(filepath.Join(dir, "ifalias"), []byte(want.String()), 0o600)
	}, func(t *testing.T, dir string) {
		rec, ok := parseRecord(string(fixture.Read(t, dir, "ifalias")))
		require.True(t, ok)
		require.Equal(t, want, rec)
	})
}
