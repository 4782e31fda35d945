package cgroup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSetShares(t *testing.T) {
	for _, test := range []struct {
		name, file string
		v2         bool
		shares     int64
		want       string
	}{
		{"cgroup v1", "cpu/drover/u1/cpu.shares", false, 512, "512\n"},
		{"cgroup v2", "drover/u1/cpu.weight", true, 512, "20\n"},
		{"least", "drover/u1/cpu.weight", true, MinShares, "1\n"},
		{"most", "drover/u1/cpu.weight", true, MaxShares, "10000\n"},
		{"no hierarchy", "other", false, 512, "\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := rootWith(t, map[string]string{test.file: "\n\n\n\n\n\n"})
			require.NoError(t, Group{dir, "/drover/u1", test.v2}.SetShares(test.shares))
			got, err := os.ReadFile(filepath.Join(dir, test.file))
			require.NoError(t, err)
			require.Equal(t, test.want, string(got)[:len(test.want)])
		})
	}
}

func TestPrioritizeLeavesACustomWeightAlone(t *testing.T) {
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
			require.NoError(t, Group{dir, "/drover", test.v2}.Prioritize(first))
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
	require.NoError(t, Group{t.TempDir(), "/drover", false}.Prioritize(true), "no controller")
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
			require.NoError(t, Group{dir, "/drover/u1", strings.HasPrefix(file, "drover")}.SetQuota(quota))
			got, err := os.ReadFile(filepath.Join(dir, file))
			require.NoError(t, err)
			require.Equal(t, want, string(got))
		}
		require.NoError(t, Group{dir, "/drover/none", want.v2}.SetQuota(NoQuota))
	}
}

func TestCPUTime(t *testing.T) {
	v1 := rootWith(t, map[string]string{"cpuacct/drover/u1/cpuacct.usage": "1500000000\n"})
	used, err := Group{v1, "/drover/u1", false}.CPUTime()
	require.NoError(t, err)
	require.Equal(t, 1500*time.Millisecond, used)

	v2 := rootWith(t, map[string]string{"drover/u1/cpu.stat": "usage_usec 1500000\nuser_usec 900000\n", "drover/u2/cpu.stat": "nr_periods 0\n"})
	used, err = Group{v2, "/drover/u1", true}.CPUTime()
	require.NoError(t, err)
	require.Equal(t, 1500*time.Millisecond, used)
	_, err = Group{v2, "/drover/u2", true}.CPUTime()
	require.ErrorContains(t, err, "has no usage_usec")
	_, err = Group{v2, "/drover/u3", true}.CPUTime()
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestChildQuotaFitsUnderItsParent(t *testing.T) {
	for _, c := range []struct{ own, pod, want int64 }{{-1, -1, -1}, {-1, 5, -1}, {5, -1, 5}, {4, 5, 4}, {5, 4, 4}} {
		require.Equal(t, c.want, childQuota(c.own, c.pod))
	}
}
