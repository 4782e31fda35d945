package scenario

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestValuesAndDefaults(t *testing.T) {
	s, err := Load("testdata/full.yaml", nil)
	require.NoError(t, err)
	loss := func(at ...string) Fault {
		return Fault{Kind: Loss, Percent: 2.5, Node: Source, Peers: []string{Target}, OneWay: true, At: at, For: 5 * time.Second}
	}
	wait := Step{Wait: 10 * time.Second, Faults: []Fault{
		{Kind: Rate, Rate: 20e6, After: time.Second, For: 2 * time.Second},
		{Kind: MemoryPressure, Memory: 64 << 20, For: 2 * time.Second},
	}}
	assert.Equal(t, []Step{
		{Move: &Move{To: "zrh", Mode: "pre-copy"}, Faults: []Fault{loss("source.freeze"), loss(Points()...)}},
		wait, wait, {Drain: &Drain{Node: Source}}, {Failover: &Failover{}},
	}, slices.Collect(s.Unrolled()))
	assert.Equal(t, Checks{SettleWithin: 30 * time.Second, Probes: []Probe{
		{Name: "home", HTTP: &HTTP{Port: 8080, Path: "/"}, MaxFailures: new(0)},
		{Name: "connection", Connection: &Connection{Port: 6379, Send: "PING\r\n", Expect: "+PONG"}},
	}}, s.Checks)
	assert.Equal(t, 25*time.Minute+25*time.Second, s.Timeout)
	assert.True(t, s.NeedsFailover)
}

// wrong returns scenarios with one mistake each, in line 4, and a part of the message.
func wrong() [][2]string {
	top := func(s string) string { return "name: a\nsteps:\n- wait: 2s\n" + s }
	fault := func(s string) string { return "name: a\nsteps:\n- move:\n  faults: [{" + s + "}]" }
	probe := func(s string) string { return top("checks: {probes: [{" + s + "}]}") }
	return [][2]string{
		{top("timout: 1m"), `did you mean "timeout"?`},
		{top("timeout: 1s"), "more than the 2s"},
		{top("allow: [all]"), "use one of quorum-loss, other-pods, state-loss"},
		{top(`description: "\e[2J"`), "without control characters"},
		{top("stopWhen: [home]"), `unknown check "home"`},
		{top("stopWhen: [tcp]\nchecks: {probes: [tcp: {port: 1}]}"), "would never stop the drill"},
		{top("--- {name: b}"), "a second document"},
		{top("  move: {}"), "cannot be combined with wait"},
		{top("- {}"), "want one of move, drain"},
		{top("- wait: 0"), "above 0"},
		{top("- move: {mode: precopy}"), `did you mean "pre-copy"?`},
		{top("- move: {to: source}"), "let the seed choose"},
		{top("- drain: {node: target}"), "source, leader or a node's name"},
		{top("- repeat: {times: 2}"), "steps[1].repeat.steps: is missing"},
		{top("- repeat: {steps: [wait: 1s]}"), "times: is missing"},
		{"name: a\n\n\nsteps: [repeat: {times: 4294967296, steps: [repeat: {times: 4294967296, steps: [wait: 1s]}]}]", "at most 10000 steps"},
		{top("  faults: [{kind: panic, at: any}]"), "has points"},
		{top("  faults: [{kind: partition, node: target, for: 1s}]"), "has a target"},
		{top("  faults: [{kind: partition, after: 2s, for: 1s}]"), "would never strike"},
		{fault("kind: partiton"), `did you mean "partition"?`},
		{fault("kind: partition"), "steps[0].faults[0].for: is missing"},
		{fault("kind: partition, for: 11m"), "up to 10m"},
		{fault("kind: partition, for: 1s, percent: 5"), "does not apply to partition"},
		{fault("kind: partition, for: 1s, peers: []"), "at least one peer"},
		{fault("kind: partition, for: 1s, node: ams, peers: [ams]"), "own node"},
		{fault("kind: partition, for: 1s, node: 'site:'"), "site:NAME"},
		{fault("kind: panic"), "at: is missing"},
		{fault("kind: panic, at: source.freze"), `did you mean "source.freeze"?`},
		{fault("kind: panic, at: any, after: 1s"), "cannot be combined with at"},
		{fault("kind: panic, at: target.gate, node: source"), "only the agent that reaches the point"},
		{fault("kind: kill"), "one of agent, criu, container"},
		{fault("kind: kill, process: criu, for: 1s"), "only an agent can be kept down"},
		{fault("kind: kill, process: agent, container: web"), "want container"},
		{fault("kind: loss, percent: 101, for: 1s"), "up to 100"},
		{fault("kind: delay, for: 1s"), "delay: is missing"},
		{fault("kind: rate, rate: unlimited, for: 1s"), "at least"},
		{fault("kind: cpu-pressure, cores: 1000, for: 1s"), "busy threads"},
		{fault("kind: memory-pressure, memory: 64, for: 1s"), "from 1MiB"},
		{probe("name: a"), "one of tcp, http"},
		{probe("name: settled, tcp: {port: 1}"), "another check is named"},
		{probe("tcp: {port: 65536}"), "a port from 1"},
		{probe("tcp: {port: 1}, maxPause: 0"), "from 1ms"},
		{probe("http: {port: 80, path: health}"), "a path such as"},
		{probe("exec: {command: redis-cli ping}"), "a list of the program"},
		{probe("prometheus: {url: 'localhost:9090', query: up, min: 1}"), "the server's URL"},
		{probe("prometheus: {url: 'http://localhost', query: up}"), "min, max or both"},
	}
}

func TestMistakesHaveLineAndCause(t *testing.T) {
	for _, c := range wrong() {
		t.Run(c[1], func(t *testing.T) {
			_, err := Parse("drill.yaml", []byte(c[0]))
			require.ErrorContains(t, err, c[1])
			assert.True(t, strings.HasPrefix(err.Error(), "drill.yaml:4: "), err)
			assert.NotContains(t, err.Error(), "\n")
		})
	}
}

// Whatever is accepted is bounded: the drill has a timeout, and every lasting fault has an end.
func FuzzParse(f *testing.F) {
	for _, c := range wrong() {
		f.Add([]byte(c[0]))
	}
	for _, name := range Names() {
		text, err := Text(name)
		require.NoError(f, err)
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := Parse("f", data)
		if err != nil {
			return
		}
		require.Positive(t, s.Timeout)
		for step := range s.Unrolled() {
			for _, fault := range step.Faults {
				require.True(t, fault.For > 0 || fault.Kind == Kill || fault.Kind == Panic)
				require.LessOrEqual(t, fault.For, 10*time.Minute)
			}
		}
	})
}
