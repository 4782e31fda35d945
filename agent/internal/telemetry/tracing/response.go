package tracing

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
)

// maxThrottle limits the wait that a collector can ask for.
const maxThrottle = time.Hour

// A throttledError asks for a pause before the next request.
type throttledError struct {
	error
	wait time.Duration
}

// A partialError says that the collector has kept only some of the spans.
type partialError struct {
	rejected uint64
	why      string
}

func (e partialError) Error() string {
	return fmt.Sprintf("the collector rejected %d spans: %.200q", e.rejected, e.why)
}

func (partialError) Unwrap() error { return errRejected }

// partialSuccess reads an ExportTraceServiceResponse. Its generated package would link a gRPC gateway.
func partialSuccess(response []byte) error {
	partial := field(response, 1)
	if rejected, _ := protowire.ConsumeVarint(field(partial, 1)); int64(rejected) > 0 {
		return partialError{rejected, string(field(partial, 2))}
	}
	return nil
}

// field returns the value of a field of a protobuf message, without its length, or nil.
func field(message []byte, want protowire.Number) []byte {
	for {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == want {
			_, _, tag := protowire.ConsumeTag(message)
			value := message[tag:size]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			return value
		}
		message = message[size:]
	}
}

// retryAfter reads a Retry-After header, which has seconds or a date (RFC 9110, section 10.2.3).
func retryAfter(value string) time.Duration {
	if date, err := http.ParseTime(value); err == nil {
		return time.Until(date)
	}
	seconds, _ := strconv.ParseUint(value, 10, 32) // 0 if it is no number
	return time.Duration(seconds) * time.Second
}

// retryInfo returns the delay in a gRPC error, if it has one.
func retryInfo(err error) (time.Duration, bool) {
	if status, ok := errors.AsType[*connect.Error](err); ok {
		for _, detail := range status.Details() {
			var delay durationpb.Duration
			if detail.Type() == "google.rpc.RetryInfo" && proto.Unmarshal(field(detail.Bytes(), 1), &delay) == nil {
				return delay.AsDuration(), true
			}
		}
	}
	return 0, false
}
