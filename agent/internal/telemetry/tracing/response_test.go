package tracing

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"
)

// threeRejected is an ExportTraceServiceResponse: partial_success {rejected_spans: 3, error_message: "old"}.
const threeRejected = "\x0a\x07\x08\x03\x12\x03old"

func uploadTo(t *testing.T, protocol string, h http.Handler) error {
	server := httptest.NewUnstartedServer(h)
	server.Config.Protocols = newCollector(t).Config.Protocols
	server.Start()
	defer server.Close()
	return upload(t, "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol, "OTEL_EXPORTER_OTLP_ENDPOINT="+server.URL)
}

func TestResponsesAreRead(t *testing.T) {
	post := func(status int, retryAfter, body string) error {
		return uploadTo(t, httpProtobuf, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", retryAfter)
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		}))
	}
	call := func(body string, err error) error {
		return uploadTo(t, grpc, connect.NewUnaryHandlerSimple("/a/b", func(context.Context, *emptypb.Empty) (*emptypb.Empty, error) {
			response := new(emptypb.Empty)
			response.ProtoReflect().SetUnknown([]byte(body))
			return response, err
		}))
	}
	waitOf := func(err error) float64 {
		throttled, _ := errors.AsType[throttledError](err)
		return throttled.wait.Minutes()
	}
	assert.Equal(t, partialError{3, "old"}, post(http.StatusOK, "", threeRejected))
	assert.Equal(t, partialError{3, "old"}, call(threeRejected, nil))
	assert.NoError(t, post(http.StatusOK, "", "\x0a\x05\x12\x03old"), "only a warning")
	assert.InDelta(t, 30, waitOf(post(http.StatusTooManyRequests, "1800", "")), 0)
	assert.InDelta(t, 30, waitOf(post(http.StatusServiceUnavailable, time.Now().Add(30*time.Minute).UTC().Format(http.TimeFormat), "")), 2)

	exhausted := connect.NewError(connect.CodeResourceExhausted, errors.New("quota"))
	require.ErrorIs(t, call("", exhausted), errRejected)
	detail, err := connect.NewErrorDetail(&errdetails.RetryInfo{RetryDelay: durationpb.New(30 * time.Minute)})
	require.NoError(t, err)
	exhausted.AddDetail(detail)
	assert.InDelta(t, 30, waitOf(call("", exhausted)), 0)
}

func TestTheCollectorsWaitIsObeyedAndItsRejectionsAreCounted(t *testing.T) {
	setEnv(t)
	synctest.Test(t, func(t *testing.T) {
		collector := new(scripted)
		tracer, log := tracerFor(collector)
		collector.next(throttledError{errors.New("busy"), time.Minute})
		tracer.ObserveMove(moveOf("m-a")).End(succeeded)
		time.Sleep(59 * time.Second)
		require.Equal(t, 1, collector.next(partialError{1, "old"}))
		time.Sleep(time.Hour)
		require.Equal(t, 2, collector.next(nil), "the accepted spans are not sent again")
		tracer.ObserveMove(moveOf("m-b")).End(succeeded)
		require.NoError(t, tracer.Close())
		require.Contains(t, log.String(), "dropped_moves=1 dropped_spans=1")
	})
}

func FuzzResponse(f *testing.F) {
	f.Add(threeRejected)
	f.Fuzz(func(t *testing.T, response string) {
		if err := partialSuccess([]byte(response)); err != nil {
			require.ErrorIs(t, err, errRejected)
			require.Less(t, len(err.Error()), 4<<10)
		}
	})
}
