package check

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

const (
	// maxAnswer is how many bytes of one answer a probe reads.
	maxAnswer = 1 << 20
	// maxQuoted is how many bytes of an answer an error quotes.
	maxQuoted = 200
)

func (t Target) address(port int) string { return net.JoinHostPort(t.Pod.Address, strconv.Itoa(port)) }

func tryTCP(ctx context.Context, t Target, spec scenario.TCP) error {
	conn, err := t.Dial(ctx, "tcp", t.address(spec.Port))
	if err != nil {
		return err
	}
	return conn.Close()
}

// tryHTTP uses a new connection and follows no redirect, so that it only ever reaches the pod.
func tryHTTP(ctx context.Context, t Target, spec scenario.HTTP) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+t.address(spec.Port)+"/"+strings.TrimPrefix(spec.Path, "/"), nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "drover-drill")
	transport := &http.Transport{DialContext: t.Dial, DisableKeepAlives: true, MaxResponseHeaderBytes: maxAnswer}
	defer transport.CloseIdleConnections() // cancels a pending dial
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("GET %s: %w", req.URL, err)
	}
	defer resp.Body.Close()
	switch {
	case spec.Status != 0 && resp.StatusCode != spec.Status:
		return fmt.Errorf("GET %s returned status %d, not %d", req.URL, resp.StatusCode, spec.Status)
	case spec.Status == 0 && (resp.StatusCode < http.StatusOK || resp.StatusCode >= http.StatusBadRequest):
		return fmt.Errorf("GET %s returned status %d", req.URL, resp.StatusCode)
	}
	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return fmt.Errorf("GET %s: reading the body: %w", req.URL, err)
	}
	return nil
}

type execProbe struct {
	target Target
	spec   scenario.Exec
	via    int // the node whose agent is asked; it changes after an error, since a fault may have hit that agent
}

func (e *execProbe) try(ctx context.Context) error {
	var output excerpt
	code, err := e.target.Agent(e.target.Nodes[e.via]).Exec(ctx, api.Exec{
		Pod: e.target.Pod.Name, Container: e.spec.Container, Command: e.spec.Command, Stdout: &output, Stderr: &output,
	})
	if err != nil {
		e.via = (e.via + 1) % len(e.target.Nodes)
		return err
	}
	if code != 0 {
		return fmt.Errorf("the command exited with %d: %q", code, bytes.TrimSpace(output))
	}
	return nil
}

// excerpt keeps the beginning of what is written to it.
type excerpt []byte

func (e *excerpt) Write(p []byte) (int, error) {
	*e = append(*e, p[:min(len(p), maxQuoted-len(*e))]...)
	return len(p), nil
}
