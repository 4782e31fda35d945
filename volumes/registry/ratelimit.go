package registry

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// Limits on obeying Retry-After, for each request.
const (
	maxWait  = time.Minute // in total
	maxWaits = 5
)

// rateLimited is the kind of error for status 429. It also matches ErrUnreachable, because the same request can succeed later.
type rateLimited struct{}

func (rateLimited) Error() string        { return "the registry's rate limit is reached" }
func (rateLimited) Is(target error) bool { return target == ErrUnreachable }

// A retryLaterError means that a registry asks for a longer wait than this client accepts.
type retryLaterError struct {
	status int
	wait   time.Duration
}

func (e *retryLaterError) Error() string {
	return fmt.Sprintf("it answers %d %s, and asks to try again in %s", e.status, http.StatusText(e.status), e.wait)
}

// obeyRetryAfter repeats a request after the wait that a response with status 429 or 503 asks for.
type obeyRetryAfter struct{ next http.RoundTripper }

func (o obeyRetryAfter) RoundTrip(req *http.Request) (*http.Response, error) {
	for waits, left := 0, maxWait; ; waits++ {
		resp, err := o.next.RoundTrip(req)
		if err != nil || resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode != http.StatusServiceUnavailable {
			return resp, err
		}
		wait, ok := parseRetryAfter(resp.Header.Get("Retry-After"), time.Now())
		if !ok {
			return resp, nil
		}
		resp.Body.Close()
		if left -= wait; left < 0 || waits == maxWaits {
			return nil, &retryLaterError{resp.StatusCode, wait}
		}
		select {
		case <-time.After(wait):
		case <-req.Context().Done():
			return nil, context.Cause(req.Context())
		}
		if req.GetBody != nil { // a request for a token can have a body
			req = req.Clone(req.Context())
			if req.Body, err = req.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// parseRetryAfter reads a number of seconds or a date (RFC 9110, section 10.2.3). The wait is at least a second, because both are
// rounded.
func parseRetryAfter(value string, now time.Time) (wait time.Duration, ok bool) {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return max(time.Second, time.Duration(seconds)*time.Second), true
	}
	date, err := http.ParseTime(value)
	return max(time.Second, date.Sub(now.Truncate(time.Second))), err == nil
}
