package tracing

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// The protocols.
const (
	httpProtobuf = "http/protobuf"
	grpc         = "grpc"
)

// settings say how to reach the collector; see https://opentelemetry.io/docs/specs/otel/protocol/exporter/.
type settings struct {
	protocol string
	endpoint *url.URL
	header   http.Header
	timeout  time.Duration
	gzip     bool
	tls      *tls.Config
}

// environment looks up a variable.
type environment func(name string) string

// option returns the name and the value of an OTLP option. The variable for traces overrides the one for all signals.
func (env environment) option(option string) (name, value string) {
	for _, name = range []string{"OTEL_EXPORTER_OTLP_TRACES_" + option, "OTEL_EXPORTER_OTLP_" + option} {
		if value = strings.TrimSpace(env(name)); value != "" {
			break
		}
	}
	return name, value
}

// readSettings returns nil if traces are off. Its errors quote neither headers nor URLs, which may hold secrets.
func readSettings(env environment) (_ *settings, err error) {
	_, endpoint := env.option("ENDPOINT")
	switch exporter := strings.ToLower(strings.TrimSpace(env("OTEL_TRACES_EXPORTER"))); {
	case strings.EqualFold(env("OTEL_SDK_DISABLED"), "true"), exporter == "none", exporter == "" && endpoint == "":
		return nil, nil
	case exporter != "" && exporter != "otlp":
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER is %q: use otlp or none", exporter)
	}

	s := new(settings)
	name, value := env.option("PROTOCOL")
	if s.protocol = strings.ToLower(cmp.Or(value, httpProtobuf)); s.protocol != httpProtobuf && s.protocol != grpc {
		return nil, fmt.Errorf("%s is %q: use %s (usually port 4318) or %s (port 4317)", name, value, httpProtobuf, grpc)
	}
	name, value = env.option("TIMEOUT")
	ms, err := strconv.ParseInt(cmp.Or(value, "10000"), 10, 32)
	if err != nil || ms <= 0 {
		return nil, fmt.Errorf("%s is %q: use a positive number of milliseconds, such as 10000", name, value)
	}
	s.timeout = time.Duration(ms) * time.Millisecond
	name, value = env.option("COMPRESSION")
	if s.gzip = strings.EqualFold(value, "gzip"); !s.gzip && value != "" && !strings.EqualFold(value, "none") {
		return nil, fmt.Errorf("%s is %q: use gzip or none", name, value)
	}
	name, value = env.option("HEADERS")
	if s.header, err = parseHeaders(value); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if s.endpoint, err = env.endpoint(s.protocol); err != nil {
		return nil, err
	}
	if s.tls, err = env.tls(); err != nil {
		return nil, err
	}
	return s, nil
}

func (env environment) endpoint(protocol string) (*url.URL, error) {
	name, value := env.option("ENDPOINT")
	port := "4318"
	if protocol == grpc {
		port = "4317"
		if value != "" && !strings.Contains(value, "://") { // gRPC also allows host:port
			scheme := "https://"
			if _, insecure := env.option("INSECURE"); strings.EqualFold(insecure, "true") {
				scheme = "http://"
			}
			value = scheme + value
		}
	}
	u, err := url.Parse(cmp.Or(value, "http://localhost:"+port))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, fmt.Errorf("%s must be an http or https URL, such as http://collector:%s", name, port)
	}
	if name == "OTEL_EXPORTER_OTLP_ENDPOINT" { // the variable for traces has the whole URL
		u = u.JoinPath("v1/traces")
	}
	return u, nil
}

func (env environment) tls() (*tls.Config, error) {
	config := new(tls.Config)
	if name, file := env.option("CERTIFICATE"); file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s: %s has no certificate in PEM format", name, file)
		}
	}
	certName, cert := env.option("CLIENT_CERTIFICATE")
	keyName, key := env.option("CLIENT_KEY")
	if cert == "" && key == "" {
		return config, nil
	}
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // read each time, as it may be renewed
		pair, err := tls.LoadX509KeyPair(cert, key)
		return &pair, err
	}
	if _, err := config.GetClientCertificate(nil); err != nil {
		return nil, fmt.Errorf("%s and %s must name a certificate and its key: %w", certName, keyName, err)
	}
	return config, nil
}

// maxHeaders limits the text of all headers, in bytes.
const maxHeaders = 32 << 10

// parseHeaders parses "key=value,key=value". Values may be percent-encoded.
func parseHeaders(text string) (http.Header, error) {
	if len(text) > maxHeaders {
		return nil, errors.New("it is longer than 32 KiB")
	}
	header := http.Header{}
	for i, pair := range strings.Split(text, ",") {
		if strings.TrimSpace(pair) == "" {
			continue
		}
		key, encoded, found := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if !found || err != nil || !httpguts.ValidHeaderFieldName(key) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, fmt.Errorf("entry %d is not key=value; in a value, write %%2C for a comma and %%25 for a percent sign", i+1)
		}
		header.Add(key, value)
	}
	return header, nil
}
