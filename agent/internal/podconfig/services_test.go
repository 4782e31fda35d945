package podconfig

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestVariablesOfServices(t *testing.T) {
	service := func(namespace, name, spec string) state.Command {
		return state.ChangeObjects{Put: []state.Object{{Kind: state.ObjectService, Namespace: namespace, Name: name, UID: name, Manifest: []byte(`{"spec":{` + spec + `}}`)}}}
	}
	m := state.New()
	for _, c := range []state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, state.RaiseFeatureLevel{Level: state.LevelWorkloads},
		service("shop", "my-db", `"clusterIP":"10.87.0.9","ports":[{"port":80},{"name":"a-b","port":53,"protocol":"UDP","targetPort":1}]`),
		service("shop", "headless", `"clusterIP":"None","ports":[{"port":80}]`), service("default", "other", `"ports":[{"port":80}]`),
	} {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	require.Equal(t, map[string]string{
		"MY_DB_SERVICE_HOST": "10.87.0.9", "MY_DB_SERVICE_PORT": "80", "MY_DB_SERVICE_PORT_A_B": "53", "MY_DB_PORT": "tcp://10.87.0.9:80",
		"MY_DB_PORT_80_TCP": "tcp://10.87.0.9:80", "MY_DB_PORT_80_TCP_PROTO": "tcp", "MY_DB_PORT_80_TCP_PORT": "80", "MY_DB_PORT_80_TCP_ADDR": "10.87.0.9",
		"MY_DB_PORT_53_UDP": "udp://10.87.0.9:53", "MY_DB_PORT_53_UDP_PROTO": "udp", "MY_DB_PORT_53_UDP_PORT": "53", "MY_DB_PORT_53_UDP_ADDR": "10.87.0.9",
	}, ServiceVariables(m.View(), "shop"))
}
