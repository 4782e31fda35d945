package migrate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

func TestAHarmRefusesAMoveUnlessItIsAccepted(t *testing.T) {
	all := preserve.Supported(func(string) bool { return true })
	database := preserve.Harm{Name: preserve.SQLite, Reason: "it would be corrupted", Dir: "volume/db"}
	index := preserve.Harm{Name: preserve.BirthTime, Dir: "volume/db"}
	for name, c := range map[string]struct {
		harm              preserve.Harm
		use               preserve.Kind
		offer             Offer
		accept, refusedBy string
		warned            bool
	}{
		"anywhere":                  {harm: preserve.Harm{Name: preserve.Landlock}, offer: Offer{Preserves: all}, refusedBy: "ams"},
		"another is accepted":       {harm: preserve.Harm{Name: preserve.Landlock}, offer: Offer{Preserves: all}, accept: "sqlite", refusedBy: "ams"},
		"accepted":                  {harm: preserve.Harm{Name: preserve.Landlock}, offer: Offer{Preserves: all}, accept: "landlock", warned: true},
		"the device is kept":        {harm: database, offer: Offer{Preserves: all}},
		"another device is taken":   {harm: database, offer: Offer{Preserves: all, Renumbered: []string{"volume/log"}, Warnings: []string{"the device number of volume/log changes"}}},
		"the device is taken":       {harm: database, offer: Offer{Preserves: all, Renumbered: []string{"volume/db"}}, refusedBy: "fra"},
		"an older target warns":     {harm: database, offer: Offer{Preserves: all, Warnings: []string{"the device number of volume/db changes"}}, refusedBy: "fra"},
		"a target without images":   {harm: database, refusedBy: "fra"},
		"birth times are kept":      {harm: index, offer: Offer{Preserves: all, Renumbered: []string{"volume/db"}, KeepsBirths: []string{"volume/db"}}},
		"birth times are not kept":  {harm: index, offer: Offer{Preserves: all}, refusedBy: "fra"},
		"an unpatched target":       {use: preserve.SemaphoreUndo, offer: Offer{Preserves: preserve.Set{}}, refusedBy: "fra"},
		"accepted by the kind name": {use: preserve.SemaphoreUndo, offer: Offer{Preserves: preserve.Set{}}, accept: "semaphore-undo", warned: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := Preflight{Plan: Plan{Source: "ams", Target: "fra", Terms: Terms{Accept: c.accept}}, Offer: c.offer}
			p.Facts.Host.Preserves, p.Facts.Numbered = all, map[string]uint64{"volume/db": 7, "volume/log": 8}
			harms, uses, finding := []preserve.Harm{c.harm}, []preserve.Use(nil), string(c.harm.Name)
			if c.use != "" {
				harms, uses, finding = nil, []preserve.Use{{Kind: c.use}}, string(c.use)
			}
			warnings, refusals := p.judge(harms, uses)
			require.Equal(t, c.warned, len(warnings) == 1, warnings)
			if c.refusedBy == "" {
				require.Empty(t, refusals)
				return
			}
			require.Len(t, refusals, 1)
			require.Equal(t, []string{c.refusedBy, finding}, []string{refusals[0].Node, refusals[0].Name})
			require.Contains(t, refusals[0].Cure, "--accept "+finding)
		})
	}
}

func TestAPodRestartsOnlyToAvoidARefusal(t *testing.T) {
	database := []preserve.Harm{{Name: preserve.SQLite}}
	for name, c := range map[string]struct {
		harms             []preserve.Harm
		accept            string
		olderTarget       bool
		restarts, refused bool
	}{
		"no harm":                {},
		"an accepted harm":       {harms: database, accept: "sqlite"},
		"a harm":                 {harms: database, restarts: true},
		"an older target":        {harms: database, olderTarget: true, refused: true},
		"the file would be gone": {harms: []preserve.Harm{{Name: preserve.SQLite, InLayer: true}}, refused: true},
	} {
		p := Preflight{Plan: Plan{Terms: Terms{Accept: c.accept, Restart: true}}, Facts: Facts{Harms: c.harms}, Offer: Offer{Restarts: !c.olderTarget}}
		warnings, refusals := p.judgeFacts()
		require.Equal(t, c.refused, len(refusals) > 0, name)
		if !c.refused {
			require.Equal(t, c.restarts, p.Plan.Terms.Restart, name)
			require.Len(t, warnings, len(c.harms), name)
		}
	}
}
