package web

import (
	"encoding/json"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
)

const (
	ownHost   = "127.0.0.1:8080"
	statusURL = "/api/drover.v1.Mesh/Status"
)

// post sends a request as the pages do. change may alter it first.
func post(s *Server, path, secret, body string, change ...func(*http.Request)) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, "http://"+ownHost+path, strings.NewReader(body))
	r.Header = http.Header{"Origin": {"http://" + ownHost}, "Authorization": {"Bearer " + secret}, "Content-Type": {"application/json"}}
	for _, f := range change {
		f(r)
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

func newToken(s *Server) string {
	_, token, _ := strings.Cut(s.NewLink(&net.TCPAddr{}).URL, "#token=")
	return token
}

func login(t *testing.T, s *Server, token string) string {
	t.Helper()
	w := post(s, "/session", token, "")
	require.Equal(t, http.StatusOK, w.Code)
	require.Empty(t, w.Header().Values("Set-Cookie"), "other ports would get a cookie")
	var reply struct{ Session string }
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &reply))
	return reply.Session
}

func newServer(t *testing.T, backend *apitest.Backend) *Server {
	s := NewServer(apitest.Serve(t, backend, nil))
	t.Cleanup(s.agent.close)
	return s
}

func TestTokenOpensOneSession(t *testing.T) {
	s := newServer(t, &apitest.Backend{Status: api.Status{Node: "ams"}})
	token := newToken(s)
	for _, secret := range []string{"", "wrong", token} {
		assert.Equal(t, http.StatusUnauthorized, post(s, statusURL, secret, "{}").Code, secret)
	}
	session := login(t, s, token)
	assert.Contains(t, post(s, statusURL, session, "{}").Body.String(), `"ams"`)
	for _, secret := range []string{"", token, session} {
		assert.Equal(t, http.StatusUnauthorized, post(s, "/session", secret, "").Code, secret)
	}

	second := login(t, s, newToken(s))
	assert.NotEqual(t, session, second)
	assert.Equal(t, http.StatusOK, post(s, statusURL, session, "{}").Code, "a new link leaves the first session open")
	assert.Equal(t, http.StatusUnauthorized, post(NewServer(""), statusURL, session, "{}").Code, "a restart ends it")
}

func TestTokensExpireAndAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer("")
		early, late := newToken(s), newToken(s)
		time.Sleep(LinkLifetime - time.Second)
		login(t, s, early)
		time.Sleep(2 * time.Second)
		assert.Equal(t, http.StatusUnauthorized, post(s, "/session", late, "").Code)

		oldest := newToken(s)
		for range 2 * maxSecrets {
			newToken(s)
			login(t, s, newToken(s))
		}
		assert.Equal(t, http.StatusUnauthorized, post(s, "/session", oldest, "").Code)
		assert.Len(t, s.sessions.open, maxSecrets)
	})
}

func TestHostAndOrigin(t *testing.T) {
	s := newServer(t, &apitest.Backend{})
	session := login(t, s, newToken(s))
	for _, c := range []struct {
		host, origin string
		want         int
	}{
		{ownHost, "http://" + ownHost, http.StatusOK},
		{"localhost:9999", "http://localhost:9999", http.StatusOK}, // ssh -L from another port
		{"[::1]:8080", "http://[::1]:8080", http.StatusOK},
		{"localhost", "http://localhost", http.StatusOK},
		{"rebound.example:8080", "http://rebound.example:8080", http.StatusForbidden},
		{"localhost.example:8080", "http://localhost.example:8080", http.StatusForbidden},
		{"0.0.0.0:8080", "http://0.0.0.0:8080", http.StatusForbidden},
		{ownHost, "http://127.0.0.1:8081", http.StatusForbidden}, // another local server
		{ownHost, "https://site.example", http.StatusForbidden},
		{ownHost, "null", http.StatusForbidden},
		{ownHost, "", http.StatusForbidden},
	} {
		from := func(r *http.Request) { r.Host = c.host; r.Header.Set("Origin", c.origin) }
		assert.Equal(t, c.want, post(s, statusURL, session, "{}", from).Code, "%+v", c)
		assert.Equal(t, c.want, post(s, "/session", newToken(s), "", from).Code, "%+v", c)
	}
}

func TestPagesHaveAPolicyAndCheckTheHost(t *testing.T) {
	for host, want := range map[string]int{ownHost: http.StatusOK, "rebound.example": http.StatusForbidden} {
		w := httptest.NewRecorder()
		NewServer("").ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://"+host+"/", nil))
		assert.Equal(t, want, w.Code)
		assert.Contains(t, w.Header().Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';")
	}
}

func TestOnlyListedCallsReachTheAgent(t *testing.T) {
	backend := &apitest.Backend{Node: "ams", Pods: []api.Pod{{Name: "redis", Node: "ams"}}}
	s := newServer(t, backend)
	session := login(t, s, newToken(s))
	for _, call := range []string{"Containers/Exec", "Pods/Remove", "Pods/Run", "Objects/DeleteObjects", "Enrolment/CreateToken", "Pods/Get/../Remove", "Pods/Get%2f..%2fRemove"} {
		code := post(s, "/api/drover.v1."+call, session, `{"name": "redis"}`).Code
		assert.Contains(t, []int{http.StatusForbidden, http.StatusTemporaryRedirect}, code, call)
	}
	assert.Empty(t, backend.Calls())
	assert.Equal(t, http.StatusRequestEntityTooLarge, post(s, statusURL, session, "{}"+strings.Repeat(" ", maxRequestBytes)).Code)
}

func TestUnreachableAgent(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "agent.sock")
	s := NewServer(socket)
	w := post(s, statusURL, login(t, s, newToken(s)), "{}")
	assert.JSONEq(t, `{"code": "unavailable", "message": "no agent answers at `+socket+`"}`, w.Body.String())
}

func TestListenOnlyOnLoopback(t *testing.T) {
	for _, host := range []string{"", "0.0.0.0", "::", "192.0.2.1", "host.example"} {
		_, err := Listen(host, 0)
		require.Equal(t, api.InvalidArgument, api.AsError(err).Code, host)
		require.Contains(t, api.AsError(err).Cure, "ssh -L")
	}
	ln, err := Listen("localhost", 0)
	require.NoError(t, err)
	defer ln.Close()
	_, err = Listen("127.0.0.1", ln.Addr().(*net.TCPAddr).AddrPort().Port())
	require.ErrorContains(t, err, "is in use")
}

func TestAssetsParseNoMarkupAndNameNoOtherHost(t *testing.T) {
	forbidden := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|https?://[^"' ]*`)
	require.NoError(t, fs.WalkDir(assets, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := assets.ReadFile(name)
		assert.Empty(t, forbidden.FindString(strings.ReplaceAll(string(text), "http://www.w3.org/2000/svg", "")), name)
		return err
	}))
}

func FuzzLoopbackHost(f *testing.F) {
	for _, host := range []string{ownHost, "[::1]:1", "localhost", "127.0.0.1.example:80", "[::1%25lo]", "127.0.0.1:80@example"} {
		f.Add(host)
	}
	f.Fuzz(func(t *testing.T, host string) {
		if !loopbackHost(host) {
			return
		}
		name := regexp.MustCompile(`:\d*$`).ReplaceAllString(host, "")
		addr, err := netip.ParseAddr(strings.Trim(name, "[]"))
		require.True(t, strings.EqualFold(strings.Trim(name, "[]"), "localhost") || err == nil && addr.IsLoopback(), host)
	})
}
