package web

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"syscall"

	"github.com/drover-mesh/drover/agent/api"
)

// Listen listens on a loopback address. It refuses any other, because the web view has no TLS. Port 0 is any free port.
func Listen(host string, port uint16) (net.Listener, error) {
	const what = "starting the web view"
	addr, ok := loopback(host)
	if !ok {
		return nil, api.Errorf(api.InvalidArgument, what, "%q is not a loopback address, such as 127.0.0.1 or ::1", host).
			WithCure("to use it from another machine, run drover ui --port 8080 here, and there: ssh -L 8080:127.0.0.1:8080 THIS-HOST")
	}
	ln, err := net.Listen("tcp", netip.AddrPortFrom(addr, port).String())
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, api.Errorf(api.FailedPrecondition, what, "port %d is in use", port).WithCure("choose another --port, or omit it for a free one")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return ln, nil
}

// loopback parses "localhost" or a loopback address. It never asks DNS.
func loopback(host string) (netip.Addr, bool) {
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	addr, err := netip.ParseAddr(host)
	return addr.Unmap(), err == nil && addr.IsLoopback() && addr.Zone() == ""
}

// loopbackHost reports whether a Host header names this machine. Any port will do, because ssh -L may use another.
func loopbackHost(host string) bool {
	_, ok := loopback((&url.URL{Host: host}).Hostname())
	return ok
}
