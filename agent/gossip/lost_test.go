package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestWhenANodeIsLost(t *testing.T) {
	before := time.Now()
	m := start(t, "ams", "127.0.0.1:0", 1, nil)
	m.mu.Lock()
	m.setState("crashed", Dead)
	m.setState("shut-down", Left)
	m.mu.Unlock()
	for node, want := range map[string][2]bool{"ams": {false, false}, "crashed": {true, true}, "shut-down": {false, true}, "unheard": {false, true}} {
		assert.Equal(t, want, [2]bool{m.lostAt(node, before.Add(time.Second)), m.lostAt(node, time.Now().Add(leftGrace))}, node)
	}
}
