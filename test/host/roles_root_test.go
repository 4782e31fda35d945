//go:build root

package host

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// Users on a host that is no node manage a pod on the two plain nodes of a strict mesh.
func TestUsersKeepToTheirRoles(t *testing.T) {
	m := ownLab(t, lab.Options{Name: rolesName, Sites: 5, Drills: true})
	a, b, dir := m.Sites()[3].Name, m.Sites()[4].Name, t.TempDir()
	m.inSite(t, "ams", executable+" mesh trust strict --yes")
	for name, rights := range map[string]string{
		"vera": "viewer", "otto": "operator", "shop": "operator --namespace shop", "bank": "operator --namespace bank", "local": "operator --site " + a,
	} {
		m.inSite(t, "ams", executable+" user create "+name+" -f "+filepath.Join(dir, name)+" --role "+rights)
	}
	as := func(user string) string { return executable + " --context " + filepath.Join(dir, user) + " " }
	does := func(user, command string) string { return m.inSite(t, lab.ClientSite, as(user)+command) }
	refused := func(user, command, why string) {
		assert.Contains(t, m.inSite(t, lab.ClientSite, "! "+as(user)+command+" 2>&1"), why)
	}
	requireAt := func(node string) {
		pod, err := m.clients["ams"].GetPod(t.Context(), "redis.shop")
		require.NoError(t, err)
		require.Equal(t, node, pod.Node)
		require.Equal(t, "kept", does("shop", "pod exec redis.shop -- redis-cli get k"))
	}

	file := filepath.Join(dir, "redis.yaml")
	require.NoError(t, os.WriteFile(file, bytes.Replace(workload.Redis, []byte("metadata:"), []byte("metadata:\n  namespace: shop"), 1), 0o600))
	refused("bank", "pod run -f "+file, "limited to the namespaces bank")
	does("shop", "pod run -f "+file+" --node "+a)
	require.Eventually(t, func() bool {
		return m.Exec(t.Context(), a, executable, "pod", "exec", "redis.shop", "--", "redis-cli", "set", "k", "kept").Run() == nil
	}, patience, 100*time.Millisecond)

	assert.Contains(t, does("vera", "pod ls"), "redis")
	assert.Contains(t, does("shop", "events"), "redis")
	assert.NotContains(t, does("bank", "pod ls")+does("bank", "events"), "redis")
	refused("bank", "pod logs redis.shop", "limited to the namespaces bank")
	refused("vera", "pod exec redis.shop -- true", "needs the role operator")
	refused("otto", "mesh token create", "needs the role admin")
	refused("local", "migrate redis.shop --to "+b, "limited to the sites "+a)
	assert.Contains(t, m.inSite(t, b, "! "+executable+" pod exec redis.shop -- true 2>&1"), "the mesh is strict")

	t.Run("web view", func(t *testing.T) {
		page := m.openWebView(t, filepath.Join(dir, "vera"))
		pods, err := droverv1connect.NewPodsClient(page, page.origin+"/api").List(t.Context(), new(droverv1.ListPodsRequest))
		require.NoError(t, err)
		assert.Len(t, pods.GetPods(), 1)
		move, err := droverv1connect.NewMigrationsClient(page, page.origin+"/api").Migrate(t.Context(), &droverv1.MigrateRequest{Pod: "redis.shop", To: b})
		require.NoError(t, err)
		defer move.Close()
		require.False(t, move.Receive())
		assert.Equal(t, connect.CodePermissionDenied, connect.CodeOf(move.Err()))
		assert.ErrorContains(t, move.Err(), "needs the role operator")
	})
	requireAt(a)

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	follow := m.Exec(ctx, lab.ClientSite, "/bin/sh", "-c", "exec "+as("local")+"pod logs --follow redis.shop 2>&1")
	lines, err := follow.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, follow.Start())
	_, err = lines.Read(make([]byte, 1))
	require.NoError(t, err)
	does("shop", "migrate redis.shop --to "+b)
	requireAt(b)
	does("shop", "pod exec redis.shop -- redis-cli save") // logs a line
	followed, err := io.ReadAll(lines)
	require.NoError(t, err)
	assert.Error(t, follow.Wait())
	assert.Contains(t, string(followed), "limited to the sites "+a)
	assert.NotContains(t, string(followed), "DB saved")

	does("shop", "checkpoint create redis.shop --name before")
	refused("bank", "checkpoint rm before", "limited to the namespaces bank")
	does("shop", "checkpoint restore before --to "+a)
	requireAt(a)
	for _, to := range []string{b, "ams"} {
		does("otto", "node drain "+a+" --to "+to)
		requireAt(to)
		does("otto", "node undrain "+a+" --return")
		requireAt(a)
	}
	does("shop", "pod replicate redis.shop --to "+b)
	does("shop", "pod replicate redis.shop --stop")

	log := m.inSite(t, a, "cat /var/lib/drover/audit/*.jsonl")
	assert.Regexp(t, `"for":"user:shop".*"action":"Migrations/Migrate","object":"pod redis.shop, to `+b+`","result":"ok"`, log)
	assert.NotContains(t, log, "redis-cli")
	assert.NotContains(t, log, `"denied"`, "the agents have asked each other only for what they may")

	refused("otto", "drill run link-cut --pod redis.shop", "needs the role admin")
	m.registerEverywhere(t, "redis.shop")
	refused("vera", "drill halt", "needs the role operator")
	assert.Contains(t, does("otto", "drill halt"), "The drill by-hand is halted")
	m.awaitHaltedOn(t, a, 0)
}

// webPage sends requests to drover ui as its pages do.
type webPage struct {
	transport      *http.Transport
	origin, secret string
}

func (p webPage) Do(req *http.Request) (*http.Response, error) {
	req.Header.Set("Origin", p.origin)
	req.Header.Set("Authorization", "Bearer "+p.secret)
	return p.transport.RoundTrip(req)
}

// openWebView runs drover ui with a credential file on the outside host, and opens a session. It ends with the lab at the latest.
func (m *mesh) openWebView(t *testing.T, credential string) webPage {
	t.Helper()
	ui := m.Exec(t.Context(), lab.ClientSite, executable, "--context", credential, "ui", "-o", "json")
	links, err := ui.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, ui.Start())
	t.Cleanup(func() { _ = ui.Wait() }) // the end of the test's context kills it
	var link struct{ URL string }
	require.NoError(t, json.NewDecoder(links).Decode(&link))

	page := webPage{transport: &http.Transport{DialContext: m.Dialer(lab.ClientSite), DisableKeepAlives: true}}
	page.origin, page.secret, _ = strings.Cut(link.URL, "/#token=")
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, page.origin+"/session", http.NoBody)
	require.NoError(t, err)
	resp, err := page.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	var login struct{ Session string }
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&login))
	page.secret = login.Session
	return page
}
