package events

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func newPath(t testing.TB) string { return filepath.Join(t.TempDir(), "history") }

func open(t testing.TB, path string) *Log {
	l := Open(path, "ams", slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = l.Close() }) // the test may have closed it, or broken its disk
	return l
}

func note(l *Log, pod, message string) {
	l.Emit(Event{Type: Normal, Reason: "Note", Pod: pod, Message: message})
}

// messages returns the messages of a pod's events, or with "" of all, oldest first.
func messages(l *Log, pod string) (all []string) {
	for _, r := range slices.Backward(l.Read(&droverv1.ReadHistoryRequest{Filter: &droverv1.HistoryFilter{Pod: pod}}).GetRecords()) {
		all = append(all, r.GetEvent().GetMessage())
	}
	return all
}

func fileSize(t *testing.T, path string) int {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return int(info.Size())
}

func TestATornRecordLosesOnlyItself(t *testing.T) {
	path := newPath(t)
	l := open(t, path)
	note(l, "web", "first")
	require.NoError(t, l.Flush())
	intact := fileSize(t, path)
	note(l, "web", "torn")
	require.NoError(t, l.Close())
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, []string{"first", "torn"}, messages(open(t, path), ""))

	for end := intact; end < len(whole)-1; end++ {
		for _, zeros := range []int{0, 4096} { // after a kill, and after a power loss
			require.NoError(t, os.WriteFile(path, slices.Concat(whole[:end], make([]byte, zeros)), 0o600))
			l := open(t, path)
			note(l, "web", "next")
			require.NoError(t, l.Close())
			require.Equal(t, []string{"first", "next"}, messages(open(t, path), ""), "cut at byte %d", end)
		}
	}
}

func TestAFileOfANewerVersionIsSetAside(t *testing.T) {
	path := newPath(t)
	require.NoError(t, os.WriteFile(path, []byte("drover history 2\nnew"), 0o600))
	l := open(t, path)
	note(l, "web", "first")
	require.NoError(t, l.Close())
	require.Equal(t, []string{"first"}, messages(open(t, path), ""))
	require.FileExists(t, path+".unreadable")
}

func TestRepeatsAreFoldedUntilTheyPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, newPath(t))
		crash := func(i int) {
			l.Emit(Event{Type: Warning, Reason: "OOMKilled", Pod: "web", Series: "main", Message: fmt.Sprint("crash ", i)})
		}
		began := time.Now()
		for i := range 1000 {
			crash(i)
			time.Sleep(5 * time.Minute)
		}
		time.Sleep(foldWindow)
		crash(1000)
		require.Equal(t, []string{"crash 999", "crash 1000"}, messages(l, ""))
		series := l.Read(&droverv1.ReadHistoryRequest{}).GetRecords()[1].GetEvent()
		require.EqualValues(t, 1000, series.GetCount())
		require.True(t, began.Equal(series.GetFirstTime().AsTime()))
	})
}

func TestOnePodCannotEvictTheOthers(t *testing.T) {
	l := open(t, newPath(t))
	note(l, "quiet", "last night")
	cursor := l.Read(&droverv1.ReadHistoryRequest{Follow: true}).GetPosition()
	flooded := time.Now()
	for i := range maxEvents + 1 {
		note(l, "noisy", fmt.Sprint(i))
		if i%1000 == 0 {
			require.NoError(t, l.Flush())
		}
	}
	require.Equal(t, []string{"last night"}, messages(l, "quiet"))
	kept := messages(l, "noisy")
	require.Len(t, kept, maxPerObject)
	require.Equal(t, fmt.Sprint(maxEvents), kept[maxPerObject-1])
	require.True(t, l.Read(&droverv1.ReadHistoryRequest{Filter: &droverv1.HistoryFilter{Pod: "noisy"}}).GetSince().AsTime().After(flooded))
	require.True(t, l.Read(&droverv1.ReadHistoryRequest{Follow: true, After: cursor}).GetGap())
}

// The writer rewrites the file several times while records are added.
func TestTheLimitsHoldAcrossRewritesAndARestart(t *testing.T) {
	paddings := map[string]int{"bytes": 900}
	if !testing.Short() { // it takes a minute under the race detector
		paddings["count"] = 0
	}
	for name, padding := range paddings {
		t.Run(name, func(t *testing.T) {
			path := newPath(t)
			l := open(t, path)
			l.Receive("fra", 0, []*droverv1.HistoryRecord{{Position: 7}}, anyRecord)
			began, total := time.Now(), 2*maxEvents+5000-padding*15
			flushed := make(chan error, 1)
			flushed <- nil
			for i := range total {
				note(l, fmt.Sprint("pod-", i%500), fmt.Sprint(i, " ", strings.Repeat("x", padding)))
				if i%100 == 0 {
					require.NoError(t, <-flushed)
					go func() { flushed <- l.Flush() }()
				}
			}
			require.NoError(t, <-flushed)
			before := messages(l, "")
			require.NoError(t, l.Close())
			require.LessOrEqual(t, fileSize(t, path), maxEventBytes+maxObsolete)

			l = open(t, path)
			require.Equal(t, before, messages(l, ""))
			require.Greater(t, len(before), 2000)
			for i, message := range before {
				require.Equal(t, fmt.Sprint(total-len(before)+i), strings.Fields(message)[0])
			}
			require.LessOrEqual(t, len(l.events.entries), maxEvents)
			require.Less(t, cap(l.events.entries)*int(unsafe.Sizeof(entry{})), 640<<10)
			require.True(t, l.Read(&droverv1.ReadHistoryRequest{}).GetSince().AsTime().After(began))
			require.EqualValues(t, 7, l.Receive("fra", 0, nil, anyRecord))

			l.AddEvent("", &droverv1.Event{Id: "replayed", Time: timestamppb.New(began), Kind: KindPod, Name: "old"})
			require.Empty(t, messages(l, "old"), "what was evicted does not come back")
		})
	}
}

func TestAFollowerGetsEachEventOnceInBatches(t *testing.T) {
	path := newPath(t)
	l := open(t, path)
	note(l, "web", "before")
	cursor := l.Read(&droverv1.ReadHistoryRequest{Follow: true}).GetPosition()
	for i := range 400 {
		note(l, fmt.Sprint("pod-", i), strings.Repeat("x", 900))
	}
	require.NoError(t, l.Close())
	l = open(t, path)
	var batches []int
	for range 3 {
		resp := l.Read(&droverv1.ReadHistoryRequest{Follow: true, After: cursor})
		require.False(t, resp.GetGap())
		batches, cursor = append(batches, len(resp.GetRecords())), resp.GetPosition()
	}
	require.Less(t, batches[0], 400)
	require.Equal(t, []int{batches[0], 400 - batches[0], 0}, batches)
}

func TestNothingIsWrittenWhileAPodIsFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := newPath(t)
		l := open(t, path)
		time.Sleep(time.Second)
		empty := fileSize(t, path)
		note(l, "web", "just before the freeze")
		release := l.Hold()
		time.Sleep(maxHold / 2)
		require.Equal(t, empty, fileSize(t, path))
		release()
		synctest.Wait()
		written := fileSize(t, path)
		require.Greater(t, written, empty)

		l.Hold()
		note(l, "web", "while a pod stays frozen")
		time.Sleep(2 * maxHold)
		require.Greater(t, fileSize(t, path), written)
	})
}

func FuzzOpen(f *testing.F) {
	path := newPath(f)
	l := open(f, path)
	note(l, "web", "first")
	l.AddMove("ams", 1, &droverv1.FinishedMove{Id: "m-1", From: "ams", Ended: timestamppb.Now()})
	require.NoError(f, l.Close())
	seed, err := os.ReadFile(path)
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		path := newPath(t)
		require.NoError(t, os.WriteFile(path, data, 0o600))
		l := open(t, path)
		before := messages(l, "")
		require.NoError(t, l.Close())
		require.Equal(t, before, messages(open(t, path), ""))
	})
}

func FuzzClip(f *testing.F) {
	f.Add("two\nlines \xff")
	f.Add(strings.Repeat("é", MaxText))
	f.Fuzz(func(t *testing.T, text string) {
		clipped := Clip(text)
		require.True(t, utf8.ValidString(clipped))
		require.LessOrEqual(t, len(clipped), MaxText)
		require.NotContains(t, clipped, "\n")
	})
}
