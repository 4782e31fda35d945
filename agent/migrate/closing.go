package migrate

import (
	"slices"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// Closing is what became of the connections that a pod had closed, but that were not finished at the freeze.
type Closing struct {
	Kept     int            // the source finishes this many
	Warnings []string       // about those that are lost
	Uses     []preserve.Use // set if there are some, and one end can't keep them
}

// closingCutover is a [Cutover] that need not wait for closed connections if they can stay behind.
type closingCutover interface{ WillKeepClosing() }

// closingDump is a [Dump] that takes care of closed connections.
type closingDump interface {
	// Closing may be called once Run has called onDumped.
	Closing() Closing
}

func (d *Departure) announceClosing() {
	if c, ok := d.cutover.(closingCutover); ok && d.plan.Preserves.Has(preserve.ClosingConnections) {
		c.WillKeepClosing()
	}
}

// noteClosing adds the closed connections to the report.
func (d *Departure) noteClosing() {
	if dump, ok := d.dump.(closingDump); ok {
		c := dump.Closing()
		lost, _ := d.checked.judge(nil, c.Uses)
		d.closing = c.Kept
		d.warn(slices.Concat(c.Warnings, lost)...)
	}
}
