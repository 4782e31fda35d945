package pod

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPodsWeighWhatTheyRequest(t *testing.T) {
	for _, test := range []struct {
		name, file string
		v2         bool
		shares     int64
		want       string
	}{
		{"cgroup v1", "cpu/drover/u1/cpu.shares", false, 512, "512\n"},
		{"cgroup v2", "drover/u1/cpu.weight", true, 512, "20\n"},
		{"least", "drover/u1/cpu.weight", true, minShares, "1\n"},
		{"most", "drover/u1/cpu.weight", true, maxShares, "10000\n"},
		{"no hierarchy", "other", false, 512, "\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := rootWith(t, map[string]string{test.file: "\n\n\n\n\n\n"})
			require.NoError(t, setWeight(dir, test.v2, "/drover/u1", test.shares))
			got, err := os.ReadFile(filepath.Join(dir, test.file))
			require.NoError(t, err)
			require.Equal(t, test.want, string(got)[:len(test.want)])
		})
	}
}

func TestPodsGoFirstAndCedeAgain(t *testing.T) {
	for _, test := range []struct {
		file, usual, first string
		v2                 bool
	}{
		{"cpu/drover/cpu.shares", "1024", "20480", false},
		{"drover/cpu.weight", "100", "2000", true},
	} {
		dir := rootWith(t, map[string]string{test.file: test.usual + "\n"})
		weighs := func(first bool, want string) {
			t.Helper()
			require.NoError(t, precede(dir, test.v2, "/drover", first))
			got, err := os.ReadFile(filepath.Join(dir, test.file))
			require.NoError(t, err)
			require.Equal(t, want, strings.TrimSpace(string(got)))
			require.NoError(t, os.WriteFile(filepath.Join(dir, test.file), []byte(want+"\n"), 0o600)) // as the kernel would show it
		}
		weighs(false, test.usual)
		weighs(true, test.first)
		weighs(true, test.first)
		require.NoError(t, os.WriteFile(filepath.Join(dir, test.file), []byte("300\n"), 0o600))
		weighs(true, "300")
		weighs(false, "300")
	}
	require.NoError(t, precede(t.TempDir(), false, "/drover", true), "no controller")
}

func TestQuotaIsSetAndLifted(t *testing.T) {
	for file, want := range map[string]struct {
		v2          bool
		set, lifted string
	}{
		"cpu/drover/u1/cpu.cfs_quota_us": {false, "25000", "-1"},
		"drover/u1/cpu.max":              {true, "25000 100000", "max"},
	} {
		dir := rootWith(t, map[string]string{file: ""})
		for quota, want := range map[int64]string{25000: want.set, -1: want.lifted} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, file), nil, 0o600))
			require.NoError(t, setQuota(dir, strings.HasPrefix(file, "drover"), "/drover/u1", quota))
			got, err := os.ReadFile(filepath.Join(dir, file))
			require.NoError(t, err)
			require.Equal(t, want, string(got))
		}
		require.NoError(t, setQuota(dir, want.v2, "/drover/none", -1))
	}
}

func TestProcessorTimeIsRead(t *testing.T) {
	v1 := rootWith(t, map[string]string{"cpuacct/drover/u1/cpuacct.usage": "1500000000\n"})
	used, err := cpuTime(v1, false, "/drover/u1")
	require.NoError(t, err)
	require.Equal(t, 1500*time.Millisecond, used)

	v2 := rootWith(t, map[string]string{"drover/u1/cpu.stat": "usage_usec 1500000\nuser_usec 900000\n", "drover/u2/cpu.stat": "nr_periods 0\n"})
	used, err = cpuTime(v2, true, "/drover/u1")
	require.NoError(t, err)
	require.Equal(t, 1500*time.Millisecond, used)
	_, err = cpuTime(v2, true, "/drover/u2")
	require.ErrorContains(t, err, "has no usage_usec")
	_, err = cpuTime(v2, true, "/drover/u3")
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestAContainersQuotaFitsBelowThatOfItsPod(t *testing.T) {
	for _, c := range []struct{ own, pod, want int64 }{{-1, -1, -1}, {-1, 5, -1}, {5, -1, 5}, {4, 5, 4}, {5, 4, 4}} {
		require.Equal(t, c.want, below(c.own, c.pod))
	}
}
