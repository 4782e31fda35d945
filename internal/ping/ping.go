// Package ping finds out which IPv4 addresses answer ICMP echo requests.
package ping

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
)

const resendEvery = 300 * time.Millisecond

// Silent returns the addresses that have not answered in time. It needs CAP_NET_RAW.
func Silent(ctx context.Context, addrs []netip.Addr, timeout time.Duration) ([]netip.Addr, error) {
	if len(addrs) == 0 {
		return nil, nil
	}
	conn, err := net.ListenIP("ip4:icmp", nil)
	if err != nil {
		return nil, fmt.Errorf("opening a socket for pings: %w", err)
	}
	defer conn.Close()
	nonce := []byte(rand.Text())
	request, err := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: int(nonce[0]), Data: nonce}}).Marshal(nil)
	if err != nil {
		return nil, err
	}
	silent, reply := slices.Clone(addrs), make([]byte, 256)
	for end := time.Now().Add(timeout); len(silent) > 0 && time.Now().Before(end) && ctx.Err() == nil; {
		_ = conn.SetDeadline(time.Now().Add(resendEvery)) // the socket is open
		for _, addr := range silent {
			_, _ = conn.WriteToIP(request, &net.IPAddr{IP: addr.AsSlice()}) // without a route it stays silent
		}
		for len(silent) > 0 {
			n, from, err := conn.ReadFromIP(reply)
			if err != nil {
				break
			}
			if n > 0 && ipv4.ICMPType(reply[0]) == ipv4.ICMPTypeEchoReply && bytes.HasSuffix(reply[:n], nonce) {
				silent = slices.DeleteFunc(silent, func(a netip.Addr) bool { return from.IP.Equal(a.AsSlice()) })
			}
		}
	}
	return silent, ctx.Err()
}
