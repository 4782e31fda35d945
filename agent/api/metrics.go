package api

import (
	"context"
	"io"
	"net/http"
)

// MetricsPath is where an agent serves its metrics, on its socket and on metrics.listen.
const MetricsPath = "/metrics"

// maxMetrics limits the response. An agent's metrics take at most 200 KiB.
const maxMetrics = 4 << 20

// Metrics returns the local agent's metrics in Prometheus's text format. It works even if metrics.listen is off. If the agent
// is too old to have metrics, the error is a FailedPrecondition.
func (c *Client) Metrics(ctx context.Context) ([]byte, error) {
	const what = "reading the metrics"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://agent"+MetricsPath, nil)
	if err != nil {
		return nil, c.wrap(err)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.wrap(Errorf(Unavailable, "", "%w", err))
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxMetrics+1))
	switch {
	case err != nil:
		return nil, Errorf(Unavailable, what, "%w", err)
	case resp.StatusCode == http.StatusNotFound:
		return nil, Errorf(FailedPrecondition, what, "%s is too old to have any", c.target.name).WithCure("upgrade drover and restart the agent")
	case resp.StatusCode != http.StatusOK:
		return nil, Errorf(Unavailable, what, "%s answered %s", c.target.name, resp.Status).WithCure("try again, and see the agent's log")
	case len(text) > maxMetrics:
		return nil, Errorf(Internal, what, "they are larger than %d MiB", maxMetrics>>20)
	}
	return text, nil
}
