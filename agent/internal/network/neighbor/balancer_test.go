package neighbor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/gossip"
)

func TestFirstLiveNodeAnswersForLoadBalancers(t *testing.T) {
	members, now := []gossip.Member{{Node: "ams", State: gossip.Alive}}, time.Unix(1, 0)
	at := func(node string) *Proxy {
		return &Proxy{Node: node, LoadBalancerNodes: []string{"ams", "fra"}, Members: func() []gossip.Member { return members }}
	}
	fra := at("fra")
	assert.True(t, at("ams").leads(now))
	assert.False(t, fra.leads(now))

	members[0].State = gossip.Dead
	assert.False(t, fra.leads(now.Add(takeoverDelay/2)), "the agent of ams may be restarting")
	assert.True(t, fra.leads(now.Add(takeoverDelay)))
	assert.True(t, at("fra").leads(now), "a restarted agent keeps what it took over")
	assert.False(t, at("nyc").leads(now), "it is not listed")

	members[0].State = gossip.Alive
	assert.False(t, fra.leads(now.Add(2*takeoverDelay)))
}
