package preflight

import (
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkSocketState warns of the state of sockets that not even a patched CRIU restores (configs/criu/socket-state.patch).
func (sc *scanner) checkSocketState(known sockets) error {
	if sc.kernel == nil {
		return nil
	}
	holders := map[*process]bool{}
	for _, e := range sc.ends {
		holders[e.process] = true
	}
	for p := range holders {
		found, err := sc.kernel.Sockets(p.pid)
		if err != nil {
			return err
		}
		for _, s := range found {
			if e := sc.ends[s.Inode]; e.process == p {
				sc.warnOfSocket(p, e.protocol(), s, known.byInode[s.Inode].waiting > 0)
			}
		}
	}
	return nil
}

func (sc *scanner) warnOfSocket(p *process, protocol string, s kernelstate.Socket, unread bool) {
	const wait = "wait until the program reads it"
	switch tcp := strings.HasPrefix(protocol, "TCP"); {
	case protocol == "":
		return
	case s.Error != 0 && unread && s.Queued == 0 && strings.HasPrefix(protocol, "UDP"): // copying the datagrams clears it
		sc.warnIfPersistent(p, wait, "it has a UDP socket with unread datagrams and the pending error %s, which may be lost", unix.ErrnoName(s.Error))
	case s.Error == 0, strings.HasPrefix(protocol, "UDP"), protocol == "UNIX-STREAM":
	case !tcp:
		sc.warnIfPersistent(p, wait, "it has a %s socket with the pending error %s, which is lost", protocol, unix.ErrnoName(s.Error))
	case slices.Contains([]unix.Errno{unix.ETIMEDOUT, unix.ECONNABORTED}, s.Error):
		sc.note(p, "it has a TCP socket with the pending error %s, which becomes ECONNRESET", unix.ErrnoName(s.Error))
	}
	if s.Queued > 0 {
		sc.warnIfPersistent(p, wait, "it has a socket with an unread error queue (MSG_ERRQUEUE), whose messages are lost")
	}
	if s.ZeroCopies > 0 {
		sc.harm(p, preserve.ZeroCopy, "disable MSG_ZEROCOPY in the program", "it sends with MSG_ZEROCOPY, and the numbers of the notifications would restart at 0")
	}
	if s.TimestampKey > 0 {
		sc.warn(p, "", "it numbers its packets' timestamps (SOF_TIMESTAMPING_OPT_ID), and the numbers restart at 0")
	}
}
