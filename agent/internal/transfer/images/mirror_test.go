package images

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/volumes/registry"
)

// front serves a registry under another address, behind a handler that returns false if it has answered itself.
func front(t *testing.T, s *agenttest.Registry, pass func(http.ResponseWriter, *http.Request) bool) (host string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pass(w, r) {
			s.Config.Handler.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

func TestMirrorsAreTriedBeforeTheOrigin(t *testing.T) {
	origin, mirror := agenttest.NewRegistry(t), agenttest.NewRegistry(t)
	cached, err := mirror.Push(t, "hub/tool:1", runtime.GOARCH, 2).ConfigName()
	require.NoError(t, err)
	origin.Push(t, "tool:2", runtime.GOARCH, 1)
	corrupt := front(t, mirror, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/blobs/") {
			fmt.Fprint(w, "something else")
			return false
		}
		return true
	})
	f := newTestFetcher(t, nil, &agenttest.Peers{})
	f.registries = configs.Registries{
		Insecure: []string{origin.Host(), mirror.Host(), corrupt}, Mirrors: map[string][]string{origin.Host(): {corrupt + "/hub", mirror.Host() + "/hub"}},
	}

	image, err := f.Ensure(t.Context(), origin.Host()+"/tool:1", "", nil)
	require.NoError(t, err)
	require.Equal(t, origin.Host()+"/tool:1", image.Name)
	require.EqualValues(t, cached.String(), image.Digest)
	require.Zero(t, origin.Asked.Load())

	_, err = f.Ensure(t.Context(), origin.Host()+"/tool:2", "", nil)
	require.NoError(t, err, "only the origin has it")
	_, err = f.Pull(t.Context(), "pulling", PullRequest{Name: parseName(t, origin.Host()+"/tool:3")})
	require.Equal(t, api.NotFound, api.AsError(err).Code)
	require.ErrorContains(t, err, "its mirror failed too: "+mirror.Host())
}

func TestAMirrorGetsOnlyItsOwnCredentials(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	var seen sync.Map
	guarded := func(name, password string) string {
		return front(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			_, got, _ := r.BasicAuth()
			if seen.Store(name+" "+got, true); got != password {
				w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
				w.WriteHeader(http.StatusUnauthorized)
			}
			return got == password
		})
	}
	origin, mirror, unlisted := guarded("origin", "for-origin"), guarded("mirror", "for-mirror"), guarded("unlisted", "")
	auths := filepath.Join(t.TempDir(), "auth.json")
	f := newTestFetcher(t, nil, &agenttest.Peers{})
	f.registries = configs.Registries{AuthFile: auths, Insecure: []string{mirror}, Mirrors: map[string][]string{origin: {unlisted, mirror}}}
	pull := func(host, password string, given *registry.Credentials) {
		require.NoError(t, os.WriteFile(auths, fmt.Appendf(nil, `{"auths":{%q:{"username":"u","password":%q}}}`, host, password), 0o600))
		_, err := f.tryPull(t.Context(), PullRequest{Name: parseName(t, origin+"/tool:1"), Insecure: true, Credentials: given})
		require.NoError(t, err)
	}
	pull(origin, "for-origin", nil)
	pull(origin, "for-origin", &registry.Credentials{Username: "u", Password: "for-origin"})
	pull(mirror, "for-mirror", nil)
	var all []string
	seen.Range(func(key, _ any) bool { all = append(all, fmt.Sprint(key)); return true })
	require.ElementsMatch(t, []string{"origin ", "origin for-origin", "mirror ", "mirror for-mirror"}, all)
}
