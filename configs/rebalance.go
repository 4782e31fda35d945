package configs

import (
	"fmt"
	"time"
)

func (k checker) rebalance(c *Config) {
	r := c.Rebalance
	inRange := func(d Duration) bool { return time.Duration(d) >= time.Second && time.Duration(d) <= 24*time.Hour }
	k.assert(inRange(r.Sustain), "rebalance.sustain", "%q is out of range", r.Sustain.String())
	k.assert(inRange(r.Cooldown), "rebalance.cooldown", "%q is out of range", r.Cooldown.String())
	k.assert(r.MovesPerHour >= 1 && r.MovesPerHour <= 1000, "rebalance.movesPerHour", "%d is out of range", r.MovesPerHour)
}

func (r Rebalance) format() string {
	return fmt.Sprintf("{auto: %t, sustain: %s, cooldown: %s, movesPerHour: %d, bytesPerHour: %s}",
		r.Auto, text(r.Sustain.String()), text(r.Cooldown.String()), r.MovesPerHour, text(r.BytesPerHour.String()))
}
