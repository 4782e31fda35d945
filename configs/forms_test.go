package configs

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	want, err := Parse("agent.yaml", []byte(minimal))
	require.NoError(t, err)
	wide := strings.Join(strings.Split(minimal, ""), "\x00")
	for name, text := range map[string]string{
		"BOM and CRLF":    "\ufeff" + strings.ReplaceAll(minimal, "\n", "\r\n"),
		"UTF-16":          "\xff\xfe" + wide + "\x00",
		"UTF-16, no BOM":  "\x00" + wide,
		"JSON":            `{"node": "\u0061ms", "address": "10.77.1.1:7400", "servers": ["ams", "fra", "nyc"], "runDir": "\/run\/drover"}`,
		"anchor, merge":   "node: &me ams\n<<: {node: other, address: 10.77.1.1:7400}\nservers: [*me, fra, nyc]\n",
		"Latin-1 comment": minimal + "site: ams # not Z\xfcrich\n",
		"tabs":            "\t\n\t# comment\nnode: ams\naddress: 10.77.1.1:7400\nservers:\n-\tams\n- fra\n- nyc\n",
	} {
		got, err := Parse("agent.yaml", []byte(text))
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
}

func TestHumanUnits(t *testing.T) {
	c, err := Parse("agent.yaml", []byte(minimal+"diskLimit: 100Gi\nkeepLimit: 20GB\npageStore: {limit: 512 MiB}\nbulkRate: 100Mbps\ndeadServerAfter: 1d\n"))
	require.NoError(t, err)
	require.Equal(t, []Size{100 << 30, 20e9, 512 << 20}, []Size{c.DiskLimit, c.KeepLimit, c.PageStore.Limit})
	require.Equal(t, Rate(12_500_000), c.BulkRate)
	require.Equal(t, Duration(24*time.Hour), c.DeadServerAfter)
}

func TestTextStaysAsTyped(t *testing.T) {
	c, err := Parse("agent.yaml", []byte(minimal+"site: no\nlabels: {on: yes, rack: 010, row: 1e3, version: 1.10}\n"))
	require.NoError(t, err)
	require.Equal(t, "no", c.Site)
	require.Equal(t, map[string]string{"on": "yes", "rack": "010", "row": "1e3", "version": "1.10"}, c.Labels)
}

func TestLimitsAreNamedInAShortMessage(t *testing.T) {
	for want, text := range map[string]string{
		"limit of 100 levels": "join: " + strings.Repeat("[", 30_000) + strings.Repeat("]", 30_000),
		"aliases expanded":    "site: &a " + strings.Repeat("a", 30_000) + "\njoin: [*a, *a, *a]",
		"limit of 64.0 KiB":   strings.Repeat("#", maxFile),
	} {
		_, err := Parse("agent.yaml", []byte(minimal+text))
		require.ErrorContains(t, err, want)
		require.Less(t, len(err.Error()), 300)
	}
}
