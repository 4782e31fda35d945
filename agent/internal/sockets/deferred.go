package sockets

import (
	"os"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/backlog"
)

// saveDeferred adds the connections from other hosts that only their clients have completed, as far as an accept queue can hold them.
func (d *Dump) saveDeferred(r *record) error {
	var requests []tcpSocket
	for _, s := range d.tcp.connections {
		if s.state == stateSynReceived && s.inode == 0 && !d.tcp.internal(s) {
			requests = append(requests, s)
		}
	}
	if len(requests) == 0 {
		return nil
	}
	return inNetwork(d.NetNS, func(*thread) error {
		setting, err := os.ReadFile("/proc/sys/net/core/somaxconn")
		if err != nil {
			return err
		}
		room, err := strconv.Atoi(strings.TrimSpace(string(setting)))
		if err != nil {
			return err
		}
		for _, s := range requests {
			handshake, ok, err := d.Backlog.Deferred(s.remote, s.local, s.cookie)
			if err != nil || len(r.Outside)+len(r.TCPWaiting) >= room {
				return err
			}
			if ok {
				r.Outside = append(r.Outside, backlog.Outside{Client: s.remote, Server: s.local, Handshake: handshake})
			}
		}
		return nil
	})
}
