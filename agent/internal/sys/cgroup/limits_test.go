package cgroup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCPUQuotaOfBothVersions(t *testing.T) {
	for limits, want := range map[Limits]int64{
		{Quota: "25000", Period: "50000"}: Period / 2, {Quota: "25000 50000"}: Period / 2,
		{Quota: "-1", Period: "100000"}: NoQuota, {Quota: "max 100000"}: NoQuota, {}: NoQuota,
	} {
		require.Equal(t, want, limits.CPUQuota(), limits)
	}
}
