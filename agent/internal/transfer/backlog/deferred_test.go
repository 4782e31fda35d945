package backlog

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnOlderKernelLeavesDeferredHandshakesOut(t *testing.T) {
	k := &kernel{noAssigner: errors.New("the kernel is too old")}
	_, ok := k.deferred(Request{})
	require.False(t, ok)
	require.NoError(t, k.err)
}
