package probe

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/drover-mesh/drover/agent/pod"
)

// From gRPC's health checking protocol (grpc/health/v1/health.proto). Its request is one string and its response one enum,
// each in field 1, so protobuf's wrapper types have the same encoding.
const (
	healthCheck = "/grpc.health.v1.Health/Check"
	serving     = 1
)

// probeGRPC runs a gRPC probe, without TLS and on a new connection.
func probeGRPC(ctx context.Context, dial dialer, p *pod.GRPCProbe, addr string) error {
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	target := net.JoinHostPort(addr, strconv.Itoa(p.Port))
	client := connect.NewClient[wrapperspb.StringValue, wrapperspb.Int32Value](
		&http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		"http://"+target+healthCheck, connect.WithGRPC(), connect.WithReadMaxBytes(maxBody))
	resp, err := client.CallUnary(ctx, connect.NewRequest(wrapperspb.String(p.Service)))
	if err != nil {
		return fmt.Errorf("gRPC health check of %s: %w", target, err)
	}
	if status := resp.Msg.GetValue(); status != serving {
		names := map[int32]string{2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}
		return fmt.Errorf("gRPC health check of %s: the status is %s", target, cmp.Or(names[status], "UNKNOWN"))
	}
	return nil
}
