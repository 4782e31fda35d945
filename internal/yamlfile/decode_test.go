package yamlfile

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type settings struct {
	Names   []string          `yaml:"names"`
	Labels  map[string]string `yaml:"labels"`
	Port    uint16            `yaml:"port"`
	On      bool              `yaml:"on"`
	Address netip.Addr        `yaml:"address"`
	Keep    time.Duration     `yaml:"keep"`
	Quota   int64             `yaml:"quota" unit:"size"`
	Rate    int64             `yaml:"rate" unit:"rate"`
	Loss    float64           `yaml:"loss" unit:"percent"`
	Inner   *settings         `yaml:"inner"`
}

func TestDecodeReadsScalarsByTheirFieldsType(t *testing.T) {
	got := settings{Port: 7400}
	require.NoError(t, parse(t, `
names: [no, 1.10, 007]
labels: {on: call}
port:
on: yes
address: 192.0.2.1
keep: 1d
quota: 2 Gi
rate: 100Mbps
loss: 2.5%
inner: {names: one, port: "80", inner: }
`)[0].Decode(&got))
	assert.Equal(t, settings{
		Names: []string{"no", "1.10", "007"}, Labels: map[string]string{"on": "call"}, Port: 7400, On: true,
		Address: netip.MustParseAddr("192.0.2.1"), Keep: 24 * time.Hour, Quota: 2 << 30, Rate: 100e6, Loss: 2.5,
		Inner: &settings{Names: []string{"one"}, Port: 80, Inner: &settings{}},
	}, got)
}

func TestDecodeListsAllMistakes(t *testing.T) {
	err := parse(t, "qouta: 1\nport: 70000\nkeep: 5\nloss: NaN\non: [a]\nnames: {a: b}\ninner:\n  labels: x\n  port: 1.5\n  on: maybe")[0].Decode(new(settings))
	assert.EqualError(t, err, `f:1: unknown field "qouta": did you mean "quota"?
f:2: port: want a number in the range of uint16, not "70000"
f:3: keep: want a duration such as 500ms, 30s, 1h30m or 2d, not "5"
f:4: loss: want a number such as 2.5, not "NaN"
f:5: on: want a single value, not a list
f:6: names: want a list, not a map: begin each item with "- "
f:8: inner.labels: want a map of "key: value", not "x"
f:9: inner.port: want a whole number, not "1.5"
f:10: inner.on: want true or false, not "maybe"`)
}

func TestMessagesStayShort(t *testing.T) {
	err := parse(t, "keep: "+strings.Repeat("x", 10_000)+"\nnames:\n"+strings.Repeat("- []\n", 1000))[0].Decode(new(settings))
	require.ErrorContains(t, err, "further mistakes are not shown")
	assert.Less(t, len(err.Error()), 2000)
}
