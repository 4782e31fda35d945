package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"

	"github.com/drover-mesh/drover/agent/pod"
)

// The kubelet's limits for an HTTP probe (pkg/probe/http in kubernetes/kubernetes).
const (
	maxBody      = 10 << 10 // bytes of the response that are read
	maxRedirects = 10
)

// statusError is an HTTP status that fails a probe.
type statusError string

func (e statusError) Error() string { return string(e) }

// dialer opens a probe's connection, like [net.Dialer.DialContext].
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// probeHTTP runs an HTTP probe as the kubelet does: it does not reuse connections, verify certificates, or follow a redirect to
// another host. It copies the start of the response to body, if the pod itself has sent it.
func probeHTTP(ctx context.Context, dial dialer, p *pod.HTTPProbe, addr string, body io.Writer) error {
	host := addr
	if p.Host != "" && p.Host != addr {
		host, body = p.Host, io.Discard // the node connects, so an event would show what only the node may read
	}
	url := p.Scheme + "://" + net.JoinHostPort(host, strconv.Itoa(p.Port)) + p.Path
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header = probeHeader(p.Headers)
	req.Host = req.Header.Get("Host")
	client := http.Client{
		Transport: &http.Transport{
			DisableKeepAlives:  true,
			DisableCompression: true,
			DialContext:        dial,
			TLSClientConfig:    &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // like the kubelet: probes don't authenticate
		},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if next.URL.Hostname() != host {
				return http.ErrUseLastResponse
			}
			if len(via) >= maxRedirects {
				return fmt.Errorf("stopped after %d redirects", maxRedirects)
			}
			return nil
		},
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(body, io.LimitReader(resp.Body, maxBody)); err != nil {
		return fmt.Errorf("GET %s: reading the response: %w", url, err)
	}
	if resp.StatusCode < 200 || resp.StatusCode >= 400 {
		return fmt.Errorf("GET %s: %w", url, statusError(resp.Status))
	}
	return nil
}

// probeHeader returns the manifest's headers, plus defaults for those that it lacks. An empty value removes a default.
func probeHeader(requested []pod.Header) http.Header {
	header := http.Header{}
	for _, h := range requested {
		header.Add(h.Name, h.Value)
	}
	for name, value := range map[string]string{"User-Agent": "drover-probe", "Accept": "*/*"} {
		if header[name] == nil {
			header.Set(name, value)
		}
	}
	if header.Get("Accept") == "" { // net/http does this for User-Agent
		header.Del("Accept")
	}
	return header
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
