package preserve

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLosses(t *testing.T) {
	rules := []rule{
		{kind: "events", patch: "queue", what: "unread events", effect: "they are lost"},
		{kind: "links", what: "links", effect: "they break", refuse: true},
	}
	patched, stock := supported(rules, func(string) bool { return true }), supported(rules, func(string) bool { return false })
	events, links := []Use{{"events", "tail (pid 3)"}}, []Use{{"links", "the pod"}}
	for name, c := range map[string]struct {
		uses           []Use
		source, target Set
		want           []Loss
	}{
		"both keep it":       {uses: events, source: patched, target: patched},
		"the pod has none":   {source: nil, target: nil},
		"no patch is needed": {uses: links, source: stock, target: stock},
		"unpatched source": {events, stock, patched, []Loss{
			{"ams", "tail (pid 3) has unread events, which ams can't keep: they are lost", "install the current drover-criu on ams", false, ""},
		}},
		"both ends": {events, stock, nil, []Loss{{
			"ams", "tail (pid 3) has unread events, which ams and fra can't keep: they are lost",
			"install the current drover-criu on ams; upgrade drover and drover-criu on fra", false, "",
		}}},
		"older target": {links, patched, nil, []Loss{
			{"fra", "the pod has links, which fra can't keep: they break", "upgrade drover on fra", true, ""},
		}},
		"a newer agent's kind": {[]Use{{"novel", "the pod"}}, Set{"novel"}, patched, []Loss{
			{"fra", "the pod has state of the kind novel, which fra can't keep: it is lost", "upgrade drover on fra", false, ""},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, losses(rules, c.uses, []End{{"ams", c.source}, {"fra", c.target}}))
		})
	}
}

// The other end tells an unpatched CRIU from an older agent by this.
func TestAnEmptySetIsNotNilOnTheWire(t *testing.T) {
	text, err := json.Marshal(supported(nil, nil))
	require.NoError(t, err)
	var s Set
	require.NoError(t, json.Unmarshal(text, &s))
	require.NotNil(t, s)
}

func TestRulesAreComplete(t *testing.T) {
	var seen Set
	for _, r := range rules() {
		require.False(t, seen.Has(r.kind), "%s has two rules", r.kind)
		seen = append(seen, r.kind)
		require.NotEmpty(t, r.what, r.kind)
		require.NotEmpty(t, r.effect, r.kind)
	}
	for _, patch := range Patches() {
		require.FileExists(t, filepath.Join("../../../configs/criu", patch+".patch"))
	}
}
