package main

import (
	"encoding/json"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/shim"
)

const (
	result = `{"cniVersion":"1.0.0","ips":[{"address":"fd00::5/64"},{"address":"10.0.0.5/24","gateway":"10.0.0.1","interface":1}],"dns":{},"future":1}`
	config = `{"cniVersion":"1.0.0","type":"drover-cni","prevResult":` + result + `}`
	web    = "IgnoreUnknown=1;K8S_POD_NAMESPACE=ns;K8S_POD_NAME=web;K8S_POD_UID=pod"
)

func expecting(t testing.TB) (shim.Store, shim.Copy) {
	store := shim.Store(t.TempDir())
	c := shim.Copy{Key: shim.MoveKey("m1"), Phase: shim.Arriving, Namespace: "ns", Name: "web", Addr: netip.MustParseAddr("10.1.0.9")}
	require.NoError(t, store.SaveCopy(c))
	return store, c
}

func requireUnchanged(t *testing.T, store shim.Store, args string) {
	t.Helper()
	out, failed := run(store, "ADD", args, sandbox{}, strings.NewReader(config))
	require.Nil(t, failed)
	require.Equal(t, result, string(out))
}

func TestOnlyAnArrivingPodGetsItsAddress(t *testing.T) {
	store, c := expecting(t)
	require.NoError(t, store.Bind(c, "pod"))
	out, failed := run(store, "ADD", web, sandbox{}, strings.NewReader(config))
	require.Nil(t, failed)
	require.JSONEq(t, `{"cniVersion":"1.0.0","ips":[{"address":"10.1.0.9/32","interface":1}],"dns":{},"future":1}`, string(out))

	requireUnchanged(t, store, strings.Replace(web, "=ns", "=other", 1))
	requireUnchanged(t, store, strings.Replace(web, "=pod", "=twin", 1))
	c.Phase = shim.Running
	require.NoError(t, store.SaveCopy(c))
	requireUnchanged(t, store, web) // a new sandbox starts afresh
}

func TestAnAddressInUseIsNotGivenOut(t *testing.T) {
	store, _ := expecting(t)
	require.NoError(t, store.SetAddressesInUse([]netip.Addr{netip.MustParseAddr("10.0.0.5")}))
	_, failed := run(store, "ADD", "K8S_POD_NAME=other", sandbox{}, strings.NewReader(config))
	require.Equal(t, codeTryAgainLater, failed.Code)
	require.Contains(t, failed.Message, "10.0.0.5")

	_, failed = run(store, "ADD", web, sandbox{}, strings.NewReader(config))
	require.Nil(t, failed, "an arriving pod doesn't use that address")
	out, failed := run(store, "DEL", "K8S_POD_NAME=other", sandbox{}, strings.NewReader(config))
	require.Nil(t, failed)
	require.Empty(t, out)
}

const movableConfig = `{"movable":true,"prevResult":{"ips":[{"address":"10.0.0.5/24"}]}}`

func sharing(t testing.TB) shim.Store {
	store, _ := expecting(t)
	require.NoError(t, store.SetNetwork(shim.Network{
		Fixed: netip.MustParsePrefix("10.0.0.0/24"), Movable: netip.MustParsePrefix("10.246.0.0/24"), Node: netip.MustParseAddr("192.0.2.1"),
	}))
	return store
}

func TestPodsThatCannotMoveKeepTheAddressOfTheCNI(t *testing.T) {
	for name, edit := range map[string][2]string{
		"no RuntimeClass":         {"true", "false"},
		"a host port":             {"true", `true,"runtimeConfig":{"portMappings":[{"hostPort":80}]}`},
		"two addresses":           {"[", `[{"address":"fd00::5/64"},`},
		"outside the node's part": {"10.0.0", "10.0.9"},
	} {
		config := strings.Replace(movableConfig, edit[0], edit[1], 1)
		out, failed := run(sharing(t), "ADD", "K8S_POD_NAME=other", sandbox{}, strings.NewReader(config))
		require.Nil(t, failed, name)
		require.Contains(t, config, `"prevResult":`+string(out)+"}", name)
	}
}

func TestNoPodGetsTheAddressOfAMovedPodAsItsAlias(t *testing.T) {
	store := sharing(t)
	require.NoError(t, store.SetAddressesInUse([]netip.Addr{netip.MustParseAddr("10.246.0.5")}))
	_, failed := run(store, "ADD", "K8S_POD_NAME=other", sandbox{}, strings.NewReader(config))
	require.Equal(t, codeTryAgainLater, failed.Code)
}

func TestDamagedFilesBlockNoPod(t *testing.T) {
	store, c := expecting(t)
	require.NoError(t, os.WriteFile(store.CopyPath(c, "copy.json"), []byte("{"), 0o600))
	require.NoError(t, os.WriteFile(store.Path("addresses.json"), []byte(`["10.0.0.5", 7`), 0o600))
	requireUnchanged(t, store, web)
	requireUnchanged(t, store+"/missing", web)
}

func FuzzAdd(f *testing.F) {
	store, _ := expecting(f)
	f.Add(web, config)
	f.Add(web, `{"prevResult":{"ips":[null]}}`)
	f.Add("", `{"prevResult":null}`)
	f.Fuzz(func(t *testing.T, args, config string) {
		out, failed := run(store, "ADD", args, sandbox{}, strings.NewReader(config))
		require.NotEqual(t, failed != nil, json.Valid(out))
	})
}
