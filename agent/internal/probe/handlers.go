package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"

	"github.com/drover-mesh/drover/agent/pod"
)

// dialer opens a probe's connection, like [net.Dialer.DialContext].
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// probeHTTP runs an HTTP probe as the kubelet does: it does not reuse connections, verify certificates, or follow a redirect to
// another host.
func probeHTTP(ctx context.Context, dial dialer, p *pod.HTTPProbe, addr string) error {
	host := addr
	if p.Host != "" {
		host = p.Host
	}
	url := p.Scheme + "://" + net.JoinHostPort(host, strconv.Itoa(p.Port)) + p.Path
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "drover-probe")
	for _, h := range p.Headers {
		if http.CanonicalHeaderKey(h.Name) == "Host" {
			req.Host = h.Value
			continue
		}
		req.Header.Add(h.Name, h.Value)
	}
	client := http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext:       dial,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // like the kubelet: probes don't authenticate
		},
		CheckRedirect: func(next *http.Request, _ []*http.Request) error {
			if next.URL.Hostname() != host {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode < 200 || resp.StatusCode >= 400 {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	return nil
}

// probeTCP runs a TCP probe, which passes if the connection is accepted.
func probeTCP(ctx context.Context, dial dialer, p *pod.TCPProbe, addr string) error {
	if p.Host != "" {
		addr = p.Host
	}
	conn, err := dial(ctx, "tcp", net.JoinHostPort(addr, strconv.Itoa(p.Port)))
	if err != nil {
		return err
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		return errors.Join(tcp.SetLinger(0), tcp.Close()) // leaves no socket in TIME_WAIT
	}
	return conn.Close()
}
