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

	"github.com/drover-mesh/drover/test/lab"
)

// ErrNotFound is returned for an object that does not exist.
var ErrNotFound = errors.New("not found")

// Get reads a path of a cluster's API as its administrator, like kubectl get --raw. Loops use it, because each start of kubectl
// costs much CPU time.
func (l *Lab) Get(ctx context.Context, cluster, path string) ([]byte, error) {
	c, err := l.Cluster(cluster)
	if err != nil {
		return nil, err
	}
	site, err := l.Site(c.Nodes[0])
	if err != nil {
		return nil, err
	}
	config, err := l.adminTLS(site.Name)
	if err != nil {
		return nil, err
	}
	client := http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DialContext: l.Dialer(lab.ClientSite), TLSClientConfig: config, DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, apiURL(site.Address)+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<20))
	switch response.StatusCode {
	case http.StatusOK:
		return body, err
	case http.StatusNotFound:
		return nil, fmt.Errorf("%s: %s: %w", cluster, path, ErrNotFound)
	}
	return nil, fmt.Errorf("%s: %s: %s: %.300s", cluster, path, response.Status, bytes.TrimSpace(body))
}

func (l *Lab) adminTLS(node string) (*tls.Config, error) {
	pki, err := l.Path(node, configDir+"/pki")
	if err != nil {
		return nil, err
	}
	admin, err := tls.LoadX509KeyPair(pki+"/admin.crt", pki+"/admin.key")
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(pki + "/ca.crt")
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{admin}}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config, err
}
