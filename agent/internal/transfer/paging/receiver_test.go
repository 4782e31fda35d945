package paging

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager/store"
)

// The first image and the memory that it refers to use separate streams, so the image can arrive first.
func TestImageWaitsForFirstPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, want := NewReceiver(nil, nil, nil), &store.Store{}
		time.AfterFunc(time.Second, func() {
			s.put("m-2", &store.Store{})
			s.put("m-1", want)
		})
		got, err := s.get(t.Context(), "m-1")
		require.NoError(t, err)
		require.Same(t, want, got)
		_, err = s.get(t.Context(), "m-3")
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
