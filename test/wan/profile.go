package wan

import (
	"fmt"
	"strings"
)

// Profile is a named kind of link.
type Profile struct {
	Name       string
	Conditions string // as ParseConditions reads them
}

// Profiles returns the named links. docs/develop/lab-wan.md explains their values.
func Profiles() []Profile {
	return []Profile{
		{"lte", "50mbit/70ms,return-rate=15mbit,jitter=5ms,loss=0.5%,burst=2ms"},
		{"satellite", "50mbit/600ms,return-rate=10mbit,jitter=10ms,loss=1%,burst=5ms"},
		{"intercontinental", "200mbit/150ms,return-rate=100mbit,jitter=1ms,loss=0.5%,burst=500us"},
	}
}

func profileNames() string {
	var names []string
	for _, p := range Profiles() {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// profileChange returns the change that turns any link into the named one. It does not heal a cut.
// The error for an unknown name also offers the alternative.
func profileChange(name, alternative string) (Change, error) {
	for _, p := range Profiles() {
		if p.Name == name {
			c, err := ParseConditions(p.Conditions)
			return Change{
				Delay: &c.Delay, Jitter: &c.Jitter, Unordered: &c.Unordered, Reorder: &c.Reorder, HoldBack: &c.HoldBack,
				Loss: &c.Loss, Burst: &c.Burst, Duplicate: &c.Duplicate, Corrupt: &c.Corrupt,
				Rate: &c.Rate, ReturnRate: &c.ReturnRate, Queue: &c.Queue, MTU: &c.MTU,
			}, err
		}
	}
	return Change{}, fmt.Errorf("want %s, or a profile: %s", alternative, profileNames())
}
