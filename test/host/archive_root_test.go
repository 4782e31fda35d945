//go:build root

package host

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }

// requireOneMoment checks a tar of the bookkeepers' volume: only the one that holds the lock can be in the middle of a count.
func requireOneMoment(t *testing.T, archive io.Reader) {
	t.Helper()
	files := map[string][]byte{}
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		files[h.Name], err = io.ReadAll(r)
		require.NoError(t, err)
	}
	count := func(name string) int { return int(binary.NativeEndian.Uint64(files[name])) }
	require.Positive(t, count("total"))
	for _, behind := range []int{count("a") + count("b") - count("total"), count("total") - len(files["log"]), len(files["log"]) - len(files["a.new"]) - len(files["b.new"])} {
		require.Contains(t, []int{0, 1}, behind)
	}
}

// duringExport calls do while an export waits at a point of a site, and returns the export's error.
func (m *mesh) duringExport(ctx context.Context, t *testing.T, site, point, volume string, do func()) error {
	t.Helper()
	reached, goOn := make(chan struct{}), make(chan struct{})
	met := m.meet(t, site, point, func() { close(reached); <-goOn })
	done := make(chan error, 1)
	go func() {
		_, err := m.clients[site].ExportVolume(ctx, volume, io.Discard)
		done <- err
	}()
	func() {
		defer close(goOn)
		select {
		case <-reached:
			do()
		case err := <-done:
			require.FailNow(t, "the export has not reached "+point, "%v", err)
		}
	}()
	met()
	return <-done
}

func TestExportOfAVolumeThatTwoPodsWrite(t *testing.T) {
	m, ctx := begin(t), t.Context()
	requireOn := m.bookkeepers(t, "storage.drover.dev/file-identity: keep")
	// It sorts between the files that are compared, so that they can't agree by luck.
	m.inSite(t, "ams", "head -c 8M /dev/urandom >/var/lib/drover/named/db/data/m")
	export := func(via string, first func()) {
		var archive bytes.Buffer
		e, err := m.clients[via].ExportVolume(ctx, "db", writerFunc(func(p []byte) (int, error) {
			if archive.Len() == 0 {
				first()
			}
			return archive.Write(p)
		}))
		require.NoError(t, err)
		t.Logf("paused for %.0f ms", e.PausedMS)
		require.Equal(t, []string{"a", "b"}, e.Pods)
		requireOneMoment(t, &archive)
	}
	for range 5 {
		export("ams", func() {})
	}
	export("nyc", func() { requireOn("ams") }) // the pods don't wait for the client

	interrupted, interrupt := context.WithCancel(ctx)
	require.Error(t, m.duringExport(interrupted, t, "ams", "export.frozen", "db", func() {
		m.awaitListed(t, "a .*Frozen", "b .*Frozen")
		interrupt()
	}))
	requireOn("ams")

	require.Error(t, m.duringExport(ctx, t, "ams", "export.frozen", "db", func() { m.kill(t, "ams") }))
	m.awaitWhole(t)
	requireOn("ams")

	err := m.duringExport(ctx, t, "ams", "export.copied", "db", func() { m.do(t, "ams", "migrate", "a", "--to", "fra") })
	require.ErrorContains(t, err, "is moving")
	requireOn("fra")
	require.Contains(t, m.inSite(t, "fra", "findmnt -no SOURCE -T /var/lib/drover/named/db/data"), "loop")
	export("fra", func() {})
}

func TestAnExportLeavesAFencedPodFrozen(t *testing.T) {
	m, ctx := begin(t), t.Context()
	require.NoError(t, m.load(ctx, "fra", "nginx", images["nginx"]))
	db := m.run(t, "fra", []byte(keeper("fenced", "fra", standbyOnNYC+"1s", noGrace, "while echo x >>/v/log; do sleep 0.05; done")))
	m.awaitNewStandby(t, db.Name)
	m.do(t, "ams", "volume", "export", "fenced", m.file(t, m.adminSite("ams"), "fenced.tar", nil))
	size := func() string { return m.inSite(t, "fra", "wc -c </var/lib/drover/named/fenced/data/log") }
	var before string
	_ = m.duringExport(ctx, t, "fra", "export.frozen", "fenced", func() { // it may succeed, or have run out of time
		m.cutOff(t, "fra")
		m.awaitListed(t, "fenced .*Running.* nyc")
		before = size()
	})
	_, stderr, exit := m.drover(t, "fra", "volume", "export", "fenced", "/run/fenced-again.tar")
	require.Equal(t, 6, exit, stderr)
	require.Contains(t, stderr, "pod fenced is")
	require.Equal(t, before, size())
	m.healLinks(t)
	m.awaitGone(t, "fra", db.UID)
	m.do(t, "ams", "pod", "rm", "fenced")
	m.do(t, "ams", "volume", "rm", "fenced")
}

// nyc is the only server, and the user is on a host outside the mesh.
func TestAUserImportsAndExportsAVolume(t *testing.T) {
	m, ctx, dir := ownLab(t, lab.Options{Name: archiveName, Strict: true, Hosts: map[string]lab.Host{"ams": {Disk: 1 << 30}, "fra": {Disk: 256 << 20}}}), t.Context(), t.TempDir()
	m.inSite(t, "nyc", executable+" user create shop --role operator --namespace shop -f "+dir+"/shop")
	user := func(script string) string {
		return m.inSite(t, lab.ClientSite, fmt.Sprintf("cd %s; drover() { %s --context ./shop \"$@\"; }; exec 2>&1; %s", dir, executable, script))
	}
	user("mkdir files; echo paid >files/log; head -c 1M /dev/urandom >files/blob; chown -R 70:71 files; tar -C files -czf in.tgz .")
	require.Equal(t, "volume data.shop is on ams", user("drover volume import -n shop data in.tgz --node ams"))
	assert.Contains(t, user("! drover volume import data.shop in.tgz"), "exists already")
	assert.Contains(t, user("! drover volume import data.bank in.tgz"), "limited to the namespaces shop")
	assert.Contains(t, m.inSite(t, "ams", "! "+executable+" volume import mine "+dir+"/in.tgz 2>&1"), "the mesh is strict")
	assert.Contains(t, m.inSite(t, "fra", "! "+executable+" volume export data.shop /run/x.tar 2>&1"), "the mesh is strict")
	user("drover volume export data.shop - | tar -C files -d")

	require.NoError(t, m.load(ctx, "ams", "nginx", images["nginx"]))
	m.applyAll(t, strings.Replace(keeper("data", "ams", "", noGrace, "echo sent >>/v/log; stat -c %u /v; "+sleeps), "metadata: {", "metadata: {namespace: shop, ", 1),
		strings.Replace(sharedClaim, "name: db", "name: data, namespace: shop", 1))
	m.awaitOutput(t, "nyc", "^70\n", "logs", "data.shop")
	assert.Regexp(t, `(?s)"node": "ams".*"data.shop"`, user("drover volume export data.shop out.tar -o json"))
	assert.Equal(t, "paid\nsent", user("tar -xOf out.tar log"))
	assert.Contains(t, user("! drover volume export none.shop out.tar; tar -xOf out.tar log; ls *.part || true"), "paid\nsent\nls: ")
	assert.Regexp(t, `"for":"user:shop".*"action":"Archives/ExportVolume","object":"name data.shop","result":"ok"`, m.inSite(t, "ams", "cat /var/lib/drover/audit/*.jsonl"))
	assert.Regexp(t, `"who":"user:shop".*"action":"Archives/ImportVolume","object":"name data.shop, node ams","result":"ok"`, m.inSite(t, "nyc", "cat /var/lib/drover/audit/*.jsonl"))

	m.inSite(t, "ams", "cd /var/lib/drover; fallocate -l $(($(df -B1 --output=avail . | tail -n 1) - (60<<20))) ballast")
	assert.Contains(t, user("! drover volume export data.shop out.tar"), "stop the pods that write it")
	assert.Equal(t, "paid\nsent", user("drover pod stop data.shop >/dev/null; drover volume export data.shop - | tar -xO log"))

	// None of these leaves a volume, or files.
	assert.Contains(t, user("head -c 100K out.tar | (! drover volume import cut.shop - --node fra)"), "cut short")
	assert.Contains(t, user("cd files; tar -cPf ../up.tar ../in.tgz; cd ..; cat up.tar | (! drover volume import up.shop - --node fra)"), "leave that file out")
	assert.Contains(t, user("yes | head -c 300M >big; tar -cz big | (! drover volume import big.shop - --node fra); rm big"), "fra has no space")
	_, err := m.clients["nyc"].ImportVolume(ctx, "lost", "fra", iotest.TimeoutReader(strings.NewReader(strings.Repeat("\x00", 1024))))
	assert.Equal(t, api.InvalidArgument, api.AsError(err).Code, err)
	m.inSite(t, "fra", "mkdir -p /var/lib/drover/named/old.shop/data; echo only >/var/lib/drover/named/old.shop/data/copy")
	assert.Contains(t, user("! drover volume import old.shop in.tgz --node fra"), "although the mesh has no such volume")
	assert.Equal(t, "NAME NODE POD data.shop ams data.shop", strings.Join(strings.Fields(m.do(t, "nyc", "volume", "ls")), " "))
	require.True(t, waitFor(func() bool {
		return m.inSite(t, "fra", "cd /var/lib/drover; find archives copies named -mindepth 1 ! -path 'named/old.shop*'; cat named/old.shop/data/copy") == "only"
	}))
}
