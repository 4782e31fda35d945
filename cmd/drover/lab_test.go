package main

import (
	"net/netip"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
)

func TestLabHostsAreParsed(t *testing.T) {
	for _, tc := range []struct {
		flags labHosts
		want  map[string]lab.Host
	}{
		{labHosts{}, map[string]lab.Host{}},
		{labHosts{clocks: []string{"ams=+100000s", "fra=-16m40s"}}, map[string]lab.Host{"ams": {Clock: 100_000 * time.Second}, "fra": {Clock: -1000 * time.Second}}},
		{labHosts{clocks: []string{"spread"}}, map[string]lab.Host{"ams": {}, "fra": {Clock: 100_000 * time.Second}, "nyc": {Clock: 200_000 * time.Second}}},
		{labHosts{masks: []string{"fra=avx2,bmi2", "nyc=avx"}}, map[string]lab.Host{"fra": {CPUMask: []string{"avx2", "bmi2"}}, "nyc": {CPUMask: []string{"avx"}}}},
		{
			labHosts{clocks: []string{"fra=5s"}, masks: []string{"fra=avx"}, disks: []string{"fra=512mb", "ams=1GiB"}},
			map[string]lab.Host{"fra": {Clock: 5 * time.Second, CPUMask: []string{"avx"}, Disk: 512e6}, "ams": {Disk: 1 << 30}},
		},
	} {
		hosts, err := tc.flags.parse(3)
		require.NoError(t, err)
		require.Equal(t, tc.want, hosts)
	}
	for _, bad := range []labHosts{
		{clocks: []string{"ams"}}, {clocks: []string{"ams=100000"}}, {clocks: []string{"=5s"}}, {clocks: []string{"ams=5s", "spread"}},
		{masks: []string{"avx2"}}, {masks: []string{"fra="}}, {disks: []string{"fra=big"}}, {disks: []string{"fra=-1"}}, {disks: []string{"512mb"}},
	} {
		_, err := bad.parse(3)
		require.ErrorContains(t, err, ": want SITE=")
	}
}

func TestLabKubernetesFlags(t *testing.T) {
	parse := func(args ...string) (*labKubernetes, error) {
		k, cmd := &labKubernetes{}, &cobra.Command{}
		k.addFlags(cmd)
		require.NoError(t, cmd.ParseFlags(args))
		return k, k.parse(cmd, lab.Options{Sites: 3})
	}
	k, err := parse("--kubernetes", "--cluster=a=nyc,ams", "--cluster-cidr=a=10.9.0.0/16")
	require.NoError(t, err)
	require.Equal(t, []kubelab.Cluster{{Name: "a", Nodes: []string{"nyc", "ams"}, PodCIDR: netip.MustParsePrefix("10.9.0.0/16")}}, k.options.Clusters)

	for want, args := range map[string][]string{
		"--containerd needs --kubernetes": {"--containerd=1.7"},
		"want ptp or flannel":             {"--kubernetes", "--cni=calico"},
		"its own pod network":             {"--kubernetes", "--one-network", "--cluster-cidr=west=10.9.0.0/16"},
		"want NAME=SITE":                  {"--kubernetes", "--cluster=ams"},
		"want the name of a cluster":      {"--kubernetes", "--cluster-cidr=north=10.9.0.0/16"},
		`no site ""`:                      {"--kubernetes", "--cluster=a="},
	} {
		_, err := parse(args...)
		require.ErrorContains(t, err, want)
	}
}
