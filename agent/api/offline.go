package api

import (
	"net/http"
	"sync"
	"time"
)

// StateSavedHeader is in the responses of a node that has not reached a quorum since it started. It says when the state that the
// node works from was saved, in RFC 3339.
const StateSavedHeader = "Drover-State-Saved"

// OnSavedState has f called for the first response with a [StateSavedHeader]. Call it before any request.
func (c *Client) OnSavedState(f func(saved time.Time)) {
	c.http.Transport = &savedStateNotice{next: &http.Client{Transport: c.http.Transport}, notify: f}
}

type savedStateNotice struct {
	next   *http.Client
	once   sync.Once
	notify func(time.Time)
}

func (n *savedStateNotice) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := n.next.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if saved, err := time.Parse(time.RFC3339, resp.Header.Get(StateSavedHeader)); err == nil {
		n.once.Do(func() { n.notify(saved) })
	}
	return resp, nil
}

func (n *savedStateNotice) CloseIdleConnections() { n.next.CloseIdleConnections() }
