package api

import (
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
)

// LagHeader asks a node that is behind or stalled to say so at once, because its response may take minutes. The node sends its
// [Node.Lag] in the same header, with "103 Early Hints".
const LagHeader = "Drover-Lag"

// OnLag has f called for the first [LagHeader] from the agent. Call it before any request.
func (c *Client) OnLag(f func(lag string)) {
	c.http.Transport = &lagNotice{next: &http.Client{Transport: c.http.Transport}, notify: f}
}

type lagNotice struct {
	next   *http.Client
	once   sync.Once
	notify func(string)
}

func (n *lagNotice) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{Got1xxResponse: n.hint}))
	req.Header.Set(LagHeader, "?")
	return n.next.Transport.RoundTrip(req)
}

func (n *lagNotice) hint(_ int, header textproto.MIMEHeader) error {
	if lag := header.Get(LagHeader); lag != "" {
		n.once.Do(func() { n.notify(lag) })
	}
	return nil
}

func (n *lagNotice) CloseIdleConnections() { n.next.CloseIdleConnections() }
