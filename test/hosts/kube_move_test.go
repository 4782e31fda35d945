//go:build hosts

package hosts

import (
	"errors"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// move checks that the pod keeps its address and its clients.
func (c *cluster) move(t *testing.T, a app, to *guest) {
	t.Helper()
	before := c.pod(t, a.name)
	require.NotEqual(t, to.name, before.node)
	c.setClocks(t)
	say("%s", c.kubectl(t, "drover", "migrate", before.name, "--to-node", to.name))
	after := c.pod(t, a.name)
	require.Equal(t, kubePod{after.name, to.name, before.address, "0"}, after)
	c.requireServing(t, a)
}

func (c *cluster) moveConfined(t *testing.T, a app, to *guest) {
	t.Helper()
	before := c.confinement(t, a.name)
	require.Regexp(t, confined, before)
	c.move(t, a, to)
	require.Equal(t, before, c.confinement(t, a.name))
}

// moveWithRelease shows that the checks of the later moves can see a lost profile.
func (c *cluster) moveWithRelease(t *testing.T) {
	c.start(t, bare)
	require.Regexp(t, confined, c.confinement(t, bare.name))
	c.move(t, bare, c.h2)
	require.Regexp(t, `^.*unconfined`, c.confinement(t, bare.name))
}

func (c *cluster) moveAfterUpgrade(t *testing.T) {
	c.move(t, bare, c.h1)
	require.Regexp(t, confined, c.confinement(t, bare.name))
	c.disconnect(t, bare)
}

// reaches reports whether a pod can open a connection to the Redis at an address.
func (c *cluster) reaches(t *testing.T, pod, address string) bool {
	t.Helper()
	return c.exec(t, pod, "nc -w 2 "+address+" 6379 -e true && echo open || echo closed") == "open"
}

func (c *cluster) moveUnderPolicy(t *testing.T) {
	c.start(t, web)
	address, strangers := c.pod(t, web.name).address, []string{"stranger-h1", "stranger-h2"}
	awaitStrangers := func(what string, admitted bool) {
		t.Helper()
		for _, pod := range strangers {
			eventually(t, what, func() error {
				if c.reaches(t, pod, address) != admitted {
					return errors.New("not " + pod)
				}
				return nil
			})
		}
	}
	awaitStrangers("strangers are admitted without a policy", true)
	c.apply(t, "policy")
	awaitStrangers("the cluster's enforcer drops strangers", false)
	require.True(t, c.reaches(t, "friend", address))

	c.moveConfined(t, web, c.h2)
	for _, pod := range strangers {
		require.False(t, c.reaches(t, pod, address), pod)
	}
	require.True(t, c.reaches(t, "friend", address))

	c.kubectl(t, "delete", "networkpolicy", "web")
	awaitStrangers("strangers are admitted again, so it was the policy that dropped them", true)
	c.disconnect(t, web)
}

// keepHostPort checks that portmap works in a chain with drover-cni, and that a move does not take a pod away from its port.
func (c *cluster) keepHostPort(t *testing.T) {
	c.apply(t, "port")
	before, address := c.pod(t, "port"), c.h1.address()+":6380"
	c.redis(t, address, "SET", "kept", "7")
	_, err := c.try(t.Context(), "kubectl", "drover", "migrate", before.name, "--to-node", c.h2.name)
	requireRefusal(t, err, "hostPort 6380")
	require.Equal(t, before, c.pod(t, "port"))
	require.EqualValues(t, 7, c.redis(t, address, "INCRBY", "kept", "0"))
}

func requireRefusal(t *testing.T, err error, reason string) {
	t.Helper()
	var exit *exec.ExitError
	require.ErrorAs(t, err, &exit)
	require.Equal(t, 6, exit.ExitCode(), err)
	require.ErrorContains(t, err, reason)
}
