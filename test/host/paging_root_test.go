//go:build root

package host

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

const (
	// leftBehind is what the pod has in memory, in bytes; it takes more than a second to cross.
	leftBehind = 32 << 20
	pageSize   = 4096
	// cutFor is how long the link is away: not so long that nobody would wait for it.
	cutFor = 3 * time.Second
)

// A Redis writes its memory faster than the link carries it, goes on before that has come, and the link breaks meanwhile. Nothing of it is
// missing, ever.
func TestRedisRunsBeforeItsMemoryHasCrossed(t *testing.T) {
	m := begin(t)
	pod, counter := m.redis(t, "ams", 0)
	stored, late := m.dialRedis(t, pod), m.dialRedis(t, pod)
	content := stored.fill(t, leftBehind)
	stop := stored.overwrite(t, content)
	sites, modes := []string{"ams", "fra", "nyc"}, []string{"hybrid", "post-copy"}
	for i := range moves(t) {
		from, to, mode := sites[i%3], sites[(i+1)%3], modes[i%2]
		var left int64
		// However busy the machine is, something is left, and still on its way when the pod runs.
		met := m.meet(t, from, "source.freeze", func() {
			value := make([]byte, leftBehind/8)
			_, _ = rand.Read(value) // never fails
			assert.NoError(t, late.client.Set(t.Context(), "late", value, 0).Err())
			m.slow(t, from, to, normal.Rate/20)
		})
		w := &watcher{t: t, hooks: []*hook{on("paging", api.StepStarted, func() { m.slow(t, from, to, normal.Rate); m.cutForAWhile(t, from, to, cutFor) })}}
		report, err := m.clients[sites[(i+2)%3]].Migrate(t.Context(), "redis", to, api.MoveOptions{Mode: mode}, leftWatcher{w, &left})
		require.NoError(t, err, "move %d", i+1)
		m.requireCounting(t, counter)
		require.True(t, met())
		require.Positive(t, left, "nothing was left behind")
		require.Equal(t, to, m.awaitSettled(t, "redis").Node)
		t.Logf("%s to %s by %s: downtime %.0f ms, total %.0f ms, %d pages were left behind, %d bytes sent under the freeze, longest wait %s",
			from, to, mode, report.DowntimeMS, report.TotalMS, left, report.FrozenBytes, counter.Longest())
	}
	stop()
	require.Equal(t, content.sums(), stored.all(t), "what it stores")
	m.requireUnharmed(t, counter)
}

// moves is how often a pod is moved: DROVER_TEST_MOVES, for a longer look by hand.
func moves(t *testing.T) int {
	n, err := strconv.Atoi(os.Getenv("DROVER_TEST_MOVES"))
	if os.Getenv("DROVER_TEST_MOVES") == "" {
		return 1
	}
	require.NoError(t, err)
	return n
}

// leftWatcher notes the most pages that were missing.
type leftWatcher struct {
	*watcher
	most *int64
}

func (w leftWatcher) Event(e api.Event) {
	*w.most = max(*w.most, e.Remaining)
	w.watcher.Event(e)
}

// cutForAWhile cuts the link between two sites, which comes back by itself.
func (m *mesh) cutForAWhile(t *testing.T, a, b string, d time.Duration) {
	set := func(cut bool) {
		ctx := context.Background()
		for _, way := range [][2]string{{a, b}, {b, a}} {
			require.NoError(t, m.WAN().SetOneWay(ctx, way[0], way[1], wan.Change{Cut: &cut}))
		}
	}
	set(true)
	back := make(chan struct{})
	time.AfterFunc(d, func() { set(false); close(back) })
	t.Cleanup(func() { <-back })
}

// stored is a connection to a Redis, of which all of the memory is looked at.
type stored struct{ client *redis.Client }

func (m *mesh) dialRedis(t *testing.T, pod api.Pod) stored {
	t.Helper()
	c := redis.NewClient(&redis.Options{
		Addr: net.JoinHostPort(pod.Address, "6379"), Dialer: m.Dialer(lab.ClientSite), PoolSize: 1, MaxRetries: -1,
		ReadTimeout: -1, WriteTimeout: -1, ContextTimeoutEnabled: true, ConnMaxIdleTime: -1,
	})
	t.Cleanup(func() { _ = c.Close() })
	return stored{c}
}

// batch is how many values are written or read at a time: each waits for a round trip.
const batch = 64

// content is what is stored, by key.
type content map[string][]byte

func (c content) sums() map[string][32]byte {
	sums := map[string][32]byte{}
	for k, v := range c {
		sums[k] = sha256.Sum256(v)
	}
	return sums
}

// overwrite writes something into every page of the content, over and over, until the returned function is called: then the content
// is what was written last.
func (s stored) overwrite(t *testing.T, c content) (stop func()) {
	ctx, done := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		for n := 0; ctx.Err() == nil; n++ {
			mark := fmt.Appendf(nil, "%08d", n)
			for some := range slices.Chunk(slices.Collect(maps.Keys(c)), batch) {
				pipe := s.client.Pipeline()
				for _, k := range some {
					for at := 0; at < len(c[k]); at += pageSize {
						copy(c[k][at:], mark)
						pipe.SetRange(t.Context(), k, int64(at), string(mark))
					}
				}
				if _, err := pipe.Exec(t.Context()); err != nil {
					ended <- err
					return
				}
			}
		}
		ended <- nil
	}()
	stop = sync.OnceFunc(func() {
		done()
		assert.NoError(t, <-ended, "overwriting over one connection")
	})
	t.Cleanup(stop)
	return stop
}

// fill stores random values.
func (s stored) fill(t *testing.T, bytes int) content {
	t.Helper()
	all := content{}
	for len(all)<<16 < bytes {
		pipe := s.client.Pipeline()
		for range batch {
			k, v := fmt.Sprintf("fill:%d", len(all)), make([]byte, 1<<16)
			_, _ = rand.Read(v) // never fails
			all[k] = v
			pipe.Set(t.Context(), k, v, 0)
		}
		_, err := pipe.Exec(t.Context())
		require.NoError(t, err)
	}
	return all
}

// all is the digests of what it stores, by key, but for the count.
func (s stored) all(t *testing.T) map[string][32]byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	keys, err := s.client.Keys(ctx, "fill:*").Result()
	require.NoError(t, err)
	all := map[string][32]byte{}
	for some := range slices.Chunk(keys, batch) {
		values, err := s.client.MGet(ctx, some...).Result()
		require.NoError(t, err)
		for i, v := range values {
			text, ok := v.(string)
			require.True(t, ok, "there is no value of %s", some[i])
			all[some[i]] = sha256.Sum256([]byte(text))
		}
	}
	return all
}

// Whoever has a part in it may be killed while the memory follows the pod.
func TestMemoryFollowsThoughAgentsAndPagersAreKilled(t *testing.T) {
	m := begin(t)
	pod, counter := m.redis(t, "ams", 0)
	stored := m.dialRedis(t, pod)
	want := stored.fill(t, leftBehind).sums()
	for _, c := range []struct {
		killed, from, to string
		kill             func()
	}{
		{"the target's agent", "ams", "fra", func() { m.kill(t, "fra") }},
		{"the source's agent", "fra", "nyc", func() { m.kill(t, "fra") }},
		{"the pager", "nyc", "ams", func() { m.killPager(t, "ams", pod.UID) }},
	} {
		// Who asks the source's agent hears nothing of its death but that; the move goes on.
		_, err := m.clients[c.from].Migrate(t.Context(), "redis", c.to, api.MoveOptions{Mode: "post-copy"},
			&watcher{t: t, hooks: []*hook{on("paging", api.StepStarted, c.kill)}})
		t.Logf("%s is killed: %v", c.killed, err)
		require.Equal(t, c.to, m.awaitSettled(t, "redis").Node, c.killed)
		m.requireCounting(t, counter)
		require.Equal(t, want, stored.all(t), c.killed)
		m.awaitWhole(t)
	}
	m.requireUnharmed(t, counter)
}

// killPager kills the process that gives a pod its memory, and not its keeper, which it has made.
func (m *mesh) killPager(t *testing.T, site, uid string) {
	t.Helper()
	commands, err := filepath.Glob("/proc/[0-9]*/cmdline")
	require.NoError(t, err)
	pager := 0
	for _, path := range commands {
		text, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(text, []byte("\x00pager\x00")) || !bytes.Contains(text, []byte(uid)) {
			continue
		}
		pid, err := strconv.Atoi(strings.Split(path, "/")[2])
		require.NoError(t, err)
		if pager == 0 || pid < pager {
			pager = pid
		}
	}
	require.Positive(t, pager, "no pager of %s at %s", uid, site)
	require.NoError(t, unix.Kill(pager, unix.SIGKILL))
}

// The source's host goes down while the pod needs it. What only its memory had is gone: the pod is ended, and says why. It begins anew
// when somebody starts it, with the files that it had.
func TestPodFailsWhoseSourceIsLostBeforeItsMemoryHasCrossed(t *testing.T) {
	m := begin(t)
	began := time.Now()
	pod, counter := m.redis(t, "ams", 0)
	defer counter.Close()
	stored := m.dialRedis(t, pod)
	require.NoError(t, stored.client.Set(t.Context(), "kept", "on disk", 0).Err())
	require.NoError(t, stored.client.Save(t.Context()).Err())
	stored.fill(t, leftBehind)
	m.slow(t, "ams", "fra", 50e6)
	_, err := m.clients["nyc"].Migrate(t.Context(), "redis", "fra", api.MoveOptions{Mode: "post-copy"},
		&watcher{t: t, hooks: []*hook{on("paging", api.StepStarted, func() { m.crash(t, "ams") })}})
	require.Error(t, err, "the one who drives it is gone")

	_, err = m.clients["fra"].Migrate(t.Context(), "redis", "nyc", api.MoveOptions{}, &watcher{t: t})
	require.ErrorContains(t, err, "moving", "it can't move on: %v", err)
	m.boot(t, "ams")
	m.awaitWhole(t)
	p := m.awaitFailed(t, "fra", "redis")
	t.Log(p.Reason)
	require.Equal(t, "fra", p.Node)
	require.Contains(t, p.Reason, "memory that the pod still lacked is lost")
	require.Empty(t, m.copies(t, p.UID))
	m.awaitEvents(t, "nyc", began, "MemoryLost redis")
	require.NoError(t, m.clients["fra"].StopPod(t.Context(), "redis", 0))
	require.NoError(t, m.clients["fra"].StartPod(t.Context(), "redis"))
	eventually(t, "the pod has begun anew", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		kept, err := m.dialRedis(t, p).client.Get(ctx, "kept").Result()
		if err == nil && kept != "on disk" {
			err = errors.New(kept)
		}
		return err
	})
	m.removeOnly(t, "fra", "redis")
}

// removeOnly removes the only pod, and waits until ams has heard of that, which is asked when the test ends.
func (m *mesh) removeOnly(t *testing.T, site, name string) {
	t.Helper()
	require.NoError(t, m.clients[site].RemovePod(t.Context(), name))
	eventually(t, "ams hears that it is removed", func() error {
		pods, err := m.clients["ams"].ListPods(t.Context(), false)
		if err == nil && len(pods) > 0 {
			err = errors.New("it knows " + pods[0].Name)
		}
		return err
	})
}

// awaitFailed waits until a site says that a pod has failed, and its move is over.
func (m *mesh) awaitFailed(t *testing.T, site, name string) (p api.Pod) {
	t.Helper()
	eventually(t, "the pod has failed", func() (err error) {
		p, err = m.clients[site].GetPod(t.Context(), name)
		if err == nil && (p.Phase != api.PodFailed || p.Migration != "") {
			err = errors.New(string(p.Phase) + ": " + p.Reason + " " + p.Migration)
		}
		return err
	})
	return p
}
