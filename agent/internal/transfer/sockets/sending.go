package sockets

import (
	"errors"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
)

// sending returns the ends of the connections within the pod that have unsent or unacknowledged data, each with its peer's own address.
func (all tcpSockets) sending() (ends []endpoints) {
	for _, s := range all.connections {
		if s.unsent > 0 && all.internal(s) {
			ends = append(ends, endpoints{s.local, all.otherEnd(s).local})
		}
	}
	return ends
}

// sendingAtDump is [tcpSockets.sending] for a pod that is still in its images.
func (p Pod) sendingAtDump(nat conntrack.Translation) (_ []endpoints, err error) {
	all, images := tcpSockets{connections: map[endpoints]tcpSocket{}, nat: nat}, map[endpoints]string{}
	for _, c := range p.Containers {
		err = errors.Join(err, readImage(c.Images, "files.img", func(image []byte) error {
			inodes, err := parseConnections(image, stateEstablished, stateCloseWait, stateFinWait1, stateFinWait2, stateLastAck, stateClosing)
			for ends, inode := range inodes {
				all.connections[ends], images[ends] = tcpSocket{endpoints: ends, inode: inode}, c.Images
			}
			return err
		}))
	}
	for ends, s := range all.connections {
		if all.internal(s) {
			err = errors.Join(err, readImage(images[ends], streamImage(s.inode), func(image []byte) error {
				data, _, err := parseSendQueue(image)
				s.unsent = uint32(len(data))
				return err
			}))
			all.connections[ends] = s
		}
	}
	return all.sending(), err
}
