package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/bench/link"
)

func TestBenchLinkRefusesBadFlags(t *testing.T) {
	for flag, complaint := range map[string]string{
		"--wan=dsl": "lte, satellite, intercontinental", "--duration=0s": "from 1s to 1h", "--compete=udp": "bbr or cubic",
	} {
		var errs strings.Builder
		c := &cli{out: io.Discard, err: &errs}
		require.Equal(t, exitUsage, c.run(t.Context(), []string{"bench", "link", flag}), flag)
		require.Contains(t, errs.String(), complaint)
	}
}

func TestShowLink(t *testing.T) {
	var out strings.Builder
	require.NoError(t, showLink(&out, link.Result{
		DroverMbit: 30, TCPBBRMbit: 41, ControlP99MS: 120, Drover: link.Transfer{CompetitorMbit: 10, CompetitorShare: 0.25},
	}))
	require.Regexp(t, `drover +30.0 Mbit/s .* 10.0 Mbit/s \(25%\)\nTCP with BBR +41.0 Mbit/s .* -\n`, out.String())
	require.Contains(t, out.String(), "p99 120 ms")
}
