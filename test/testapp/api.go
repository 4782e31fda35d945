package testapp

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

const (
	tokenDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	// tokenCacheTime is how long client-go uses a token before it reads the file again.
	tokenCacheTime = 50 * time.Second
	apiInterval    = 250 * time.Millisecond
)

// APIResult is what a client of the API server has seen so far.
type APIResult struct {
	Answers, Failures int
	// TokenReads counts the reads of the token file that an answer has followed.
	TokenReads int
	// Body is that of the latest answer, and Failure describes the latest failure.
	Body, Failure string
}

// useAPI keeps getting a path from the API server, like client-go: it reads the server's address and CA only once, and caches the
// token. Every other request uses a new connection.
func (s *Server) useAPI(path string) error {
	ca, err := os.ReadFile(tokenDir + "ca.crt")
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	url := "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")) + path
	var clients [2]http.Client
	for i := range clients {
		clients[i] = http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: i == 1}}
	}
	go func() {
		var token []byte
		var read time.Time
		n, reads := 0, 0
		for range time.Tick(apiInterval) {
			if time.Since(read) > tokenCacheTime {
				token, _ = os.ReadFile(tokenDir + "token") // without one, the request fails
				read, reads = time.Now(), reads+1
			}
			n++
			body, err := getWithToken(&clients[n%2], url, string(token))
			s.locked(func() {
				if r := &s.state.API; err != nil {
					r.Failures, r.Failure = r.Failures+1, err.Error()
				} else {
					r.Answers, r.TokenReads, r.Body = r.Answers+1, reads, body
				}
			})
		}
	}()
	return nil
}

func getWithToken(client *http.Client, url, token string) (string, error) {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<16))
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}
