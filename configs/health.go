package configs

import (
	"fmt"
	"path/filepath"
	"time"
)

func (k checker) health(c *Config) {
	h := c.Health
	k.assert(h.Hook == "" || filepath.IsAbs(h.Hook), "health.hook", "%q is not valid", h.Hook)
	k.assert(time.Duration(h.HookEvery) >= time.Second, "health.hookEvery", "%q is too short", h.HookEvery.String())
	k.assert(time.Duration(h.DrainWithin) >= time.Second, "health.drainWithin", "%q is too short", h.DrainWithin.String())
	k.assert(h.MaxPercent <= 100, "health.maxPercent", "%d is too many", h.MaxPercent)
}

func (h Health) format() string {
	return fmt.Sprintf("{watch: %t, hook: %s, hookEvery: %s, drainWithin: %s, maxPercent: %d}",
		h.Watch, text(h.Hook), text(h.HookEvery.String()), text(h.DrainWithin.String()), h.MaxPercent)
}
