package report

import (
	"encoding/xml"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var start = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func example() *Report {
	r := &Report{
		Name: "link-cut", Pod: "web", Seed: 7, Started: start,
		Faults: []Fault{
			{Kind: "partition", Node: "ams", Peers: []string{"fra"}, Hit: true, Healed: true, Detail: "dropped 9 packets"},
			{Kind: "kill", Process: "criu", Node: "ams", At: "source.freeze", Detail: "no process"},
			{Kind: "loss", Node: "fra", Started: start, Detail: "no answer"},
		},
		Checks: []Check{{Name: "settled", Passed: true, Detail: "fine"}, {Name: "home", Detail: "<b>\t\x1b[2J\n]]>"}},
	}
	r.Conclude(start.Add(10 * time.Second))
	return r
}

func written(t *testing.T, write func(io.Writer) error) string {
	t.Helper()
	var out strings.Builder
	require.NoError(t, write(&out))
	return out.String()
}

func TestVerdict(t *testing.T) {
	good, bad := []Check{{Passed: true}}, []Check{{Passed: true}, {}}
	for verdict, reports := range map[string][]Report{
		"passed":  {{Checks: good}},
		"stopped": {{Checks: good, Stopped: "halted"}},
		"failed":  {{}, {Checks: bad}, {Checks: bad, Stopped: "halted"}},
	} {
		for _, r := range reports {
			r.Conclude(start)
			assert.Equal(t, verdict, r.Verdict())
		}
	}
}

func TestText(t *testing.T) {
	assert.Equal(t, `FAULT                               RESULT        DETAIL
partition on ams toward fra         hit, healed   dropped 9 packets
kill criu on ams at source.freeze   MISSED        no process
loss on fra                         NOT HEALED    no answer

CHECK     RESULT   DETAIL
settled   passed   fine
home      FAILED   <b>  [2J ]]>

Drill link-cut failed after 10.0 s: home. Repeat it with --seed 7.
`, written(t, example().WriteText))
}

func TestJSONKeepsFalseAndEmptyFields(t *testing.T) {
	r := Report{Started: start, Ended: start, Faults: []Fault{{Kind: "kill"}}, Checks: []Check{{Name: "home"}}}
	assert.JSONEq(t, `{"passed": false, "id": "", "name": "", "pod": "", "lab": false, "seed": 0,
		"started": "2026-05-04T12:00:00Z", "ended": "2026-05-04T12:00:00Z", "steps": [],
		"faults": [{"kind": "kill", "node": "", "hit": false, "healed": false}],
		"checks": [{"name": "home", "passed": false}]}`, written(t, r.WriteJSON))
}

func TestJUnit(t *testing.T) {
	r := example()
	r.Stopped = "halted"
	text := written(t, r.WriteJUnit)
	var parsed struct {
		Failures []string `xml:"testsuite>testcase>failure"`
		Errors   []string `xml:"testsuite>testcase>error"`
	}
	require.NoError(t, xml.Unmarshal([]byte(text), &parsed))
	assert.Equal(t, []string{"<b>\t\uFFFD[2J\n]]>"}, parsed.Failures)
	assert.Equal(t, []string{"halted"}, parsed.Errors)
	assert.Contains(t, text, `<testsuite name="drill.link-cut" tests="3" failures="1" errors="1" time="10.000"`)
}

func TestHTML(t *testing.T) {
	r := example()
	r.Steps = []Step{{Kind: "move", Started: start.Add(2 * time.Second), Ended: start.Add(5 * time.Second)}}
	r.Checks[1].Probe = &Probe{Samples: []Sample{{Started: start}, {Started: start.Add(4 * time.Second), Latency: time.Second, Failed: true}}}
	page := written(t, r.WriteHTML)
	assert.Contains(t, page, `<rect x="20%" width="30%"`, "the step")
	assert.Contains(t, page, `<rect x="0%" width="100%"`, "the fault that never ended")
	assert.Contains(t, page, `<path class="bad" d="M40 14.0H50.01"/>`)
	for _, page := range []string{page, written(t, new(Report).WriteHTML)} {
		assert.NotRegexp(t, `<b>|<script|src=|//|NaN|Inf|ZgotmplZ`, page)
	}
}
