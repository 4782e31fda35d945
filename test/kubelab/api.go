package kubelab

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/drover-mesh/drover/test/internal/controlplane"
	"github.com/drover-mesh/drover/test/lab"
)

// ErrNotFound is returned for an object that does not exist.
var ErrNotFound = errors.New("not found")

// Get reads a path of a cluster's API as its administrator, like kubectl get --raw. Loops use it, because each start of kubectl
// costs much CPU time.
func (l *Lab) Get(ctx context.Context, cluster, path string) ([]byte, error) {
	return l.Request(ctx, cluster, http.MethodGet, path, nil)
}

// Request is like [Lab.Get] for any method. content is JSON, and for PATCH a merge patch.
func (l *Lab) Request(ctx context.Context, cluster, method, path string, content []byte) ([]byte, error) {
	c, err := l.Cluster(cluster)
	if err != nil {
		return nil, err
	}
	site, err := l.Site(c.Nodes[0])
	if err != nil {
		return nil, err
	}
	client, err := l.adminClient(site.Name)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, method, controlplane.URL(site.Address)+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<20))
	switch response.StatusCode {
	case http.StatusOK, http.StatusCreated, http.StatusAccepted:
		return body, err
	case http.StatusNotFound:
		return nil, fmt.Errorf("%s: %s: %w", cluster, path, ErrNotFound)
	}
	return nil, fmt.Errorf("%s: %s: %s: %.300s", cluster, path, response.Status, bytes.TrimSpace(body))
}

// adminClient returns the client for the API server on a node.
func (l *Lab) adminClient(node string) (*http.Client, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if client := l.clients[node]; client != nil {
		return client, nil
	}
	pki, err := l.Path(node, configDir+"/pki")
	if err != nil {
		return nil, err
	}
	admin, err := tls.LoadX509KeyPair(pki+"/admin.crt", pki+"/admin.key")
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(pki + "/ca.crt")
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{admin}}
	config.RootCAs.AppendCertsFromPEM(ca)
	if l.clients == nil {
		l.clients = map[string]*http.Client{}
	}
	l.clients[node] = &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{
		DialContext: l.Dialer(lab.ClientSite), TLSClientConfig: config, IdleConnTimeout: 10 * time.Second, MaxIdleConnsPerHost: 32,
	}}
	return l.clients[node], nil
}

// Down takes the lab down.
func (l *Lab) Down(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, client := range l.clients {
		client.CloseIdleConnections() // a socket keeps its network namespace alive
	}
	return l.Lab.Down(ctx)
}
