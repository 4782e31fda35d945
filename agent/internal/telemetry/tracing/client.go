package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"

	"connectrpc.com/connect"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// maxResponse limits the headers and the body of a collector's response, in bytes.
const maxResponse = 64 << 10

// errRejected means that repeating a request would not help.
var errRejected = errors.New("the collector rejected them")

// client sends spans by OTLP; see https://opentelemetry.io/docs/specs/otlp/. It stands in for the SDK's clients, which go on sending
// when a setting such as the CA file is invalid.
type client struct {
	settings *settings
	header   http.Header
	http     *http.Client
}

func newClient(s *settings, version string) *client {
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: s.tls, MaxResponseHeaderBytes: maxResponse, Protocols: new(http.Protocols),
		DisableKeepAlives: true, // moves are rare
	}
	transport.Protocols.SetHTTP1(s.protocol != grpc)
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetUnencryptedHTTP2(s.protocol == grpc)
	header := http.Header{"User-Agent": {"drover/" + version}}
	maps.Copy(header, s.header)
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the headers are secrets
	return &client{settings: s, header: header, http: &http.Client{Transport: transport, CheckRedirect: stay}}
}

// Start implements otlptrace.Client.
func (*client) Start(context.Context) error { return nil }

// Stop implements otlptrace.Client.
func (*client) Stop(context.Context) error { return nil }

// UploadTraces implements otlptrace.Client.
func (c *client) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	ctx, cancel := context.WithTimeout(ctx, c.settings.timeout)
	defer cancel()
	data := &tracepb.TracesData{ResourceSpans: spans} // OTLP gives it the same encoding as ExportTraceServiceRequest
	if c.settings.protocol == grpc {
		return c.call(ctx, data)
	}
	return c.post(ctx, data)
}

func (c *client) post(ctx context.Context, data *tracepb.TracesData) error {
	body, err := proto.Marshal(data)
	if err != nil {
		return err
	}
	header := c.header.Clone()
	header.Set("Content-Type", "application/x-protobuf")
	if c.settings.gzip {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write(body) // a buffer accepts everything
		_ = w.Close()
		body = compressed.Bytes()
		header.Set("Content-Encoding", "gzip")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.settings.endpoint.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header = header
	response, err := c.http.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err // without the URL, which may contain a key
	} else if err != nil {
		return err
	}
	defer response.Body.Close()
	status := fmt.Sprintf("HTTP status %d %s", response.StatusCode, http.StatusText(response.StatusCode))
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return throttledError{errors.New(status), retryAfter(response.Header.Get("Retry-After"))}
	}
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%w: %s", errRejected, status)
	}
	body, _ = io.ReadAll(io.LimitReader(response.Body, maxResponse)) // the spans have arrived, and must not be sent again
	return partialSuccess(body)
}

func (c *client) call(ctx context.Context, data *tracepb.TracesData) error {
	options := []connect.ClientOption{connect.WithGRPC(), connect.WithReadMaxBytes(maxResponse)}
	if c.settings.gzip {
		options = append(options, connect.WithSendGzip())
	}
	method := url.URL{Scheme: c.settings.endpoint.Scheme, Host: c.settings.endpoint.Host, Path: "/opentelemetry.proto.collector.trace.v1.TraceService/Export"}
	request := connect.NewRequest(data)
	maps.Copy(request.Header(), c.header)
	response, err := connect.NewClient[tracepb.TracesData, emptypb.Empty](c.http, method.String(), options...).CallUnary(ctx, request)
	if err == nil {
		return partialSuccess(response.Msg.ProtoReflect().GetUnknown())
	}
	wait, recoverable := retryInfo(err)
	switch connect.CodeOf(err) {
	case connect.CodeCanceled, connect.CodeDeadlineExceeded, connect.CodeAborted, connect.CodeOutOfRange, connect.CodeUnavailable, connect.CodeDataLoss:
		return throttledError{err, wait}
	case connect.CodeResourceExhausted:
		if recoverable {
			return throttledError{err, wait}
		}
	}
	return fmt.Errorf("%w: %w", errRejected, err)
}
