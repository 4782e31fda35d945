package images

import (
	"context"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
)

func TestAPullSecretOpensAPrivateRegistry(t *testing.T) {
	open := agenttest.NewRegistry(t)
	open.Push(t, "tool:1", runtime.GOARCH, 1)
	private := &agenttest.Registry{Server: httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "right" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		open.Config.Handler.ServeHTTP(w, r)
	}))}
	defer private.Close()
	f := newTestFetcher(t, private, &agenttest.Peers{})
	pull := func(password string) error {
		f.pullSecrets = func(context.Context, []byte) ([][]byte, error) {
			return [][]byte{
				[]byte(`{"credsStore":"never-run","auths":{"other.invalid":{"username":"u","password":"right"}}}`),
				[]byte(`{"auths":{"` + private.Host() + `":{"username":"u","password":"` + password + `"}}}`),
			}, nil
		}
		_, err := f.EnsureFor(t.Context(), []byte("{}"), private.Host()+"/tool:1", "")
		return err
	}
	require.Error(t, pull("wrong"))
	require.NoError(t, pull("right"))
}
