package sockets

import (
	"errors"
	"math"
	"net/netip"

	tcpstream "github.com/checkpoint-restore/go-criu/v8/crit/images/tcp-stream"
)

// Connection is what it takes to acknowledge a segment in the place of a dumped TCP socket.
type Connection struct {
	Local  netip.AddrPort `json:"local"`
	Remote netip.AddrPort `json:"remote"`
	Next   uint32         `json:"next"`   // the sequence number that it expects
	Window uint16         `json:"window"` // as in a header
}

// Connections returns the TCP connections in the images of one container.
func Connections(images string) (all []Connection, err error) {
	const finWait2 = 5 // net/tcp_states.h
	var inodes map[endpoints]uint32
	err = readImage(images, "files.img", func(image []byte) (err error) {
		inodes, err = parseConnections(image, stateEstablished, stateCloseWait, finWait2)
		return err
	})
	for ends, inode := range inodes {
		err = errors.Join(err, readImage(images, streamImage(inode), func(image []byte) error {
			_, e, err := parseSendQueue(image)
			all = append(all, Connection{ends.local, ends.remote, e.GetInqSeq(), windowOf(e)})
			return err
		}))
	}
	return all, err
}

func windowOf(e *tcpstream.TcpStreamEntry) uint16 {
	return uint16(min(max(int32(e.GetRcvWup()+e.GetRcvWnd()-e.GetInqSeq()), 0)>>e.GetRcvWscale(), math.MaxUint16))
}
