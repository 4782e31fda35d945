package sockets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	skpacket "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-packet"
	skunix "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-unix"
	tcpstream "github.com/checkpoint-restore/go-criu/v8/crit/images/tcp-stream"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/internal/bounded"
)

// maxImageSize limits an image, in bytes. The largest holds the queues of all Unix sockets of a container.
const maxImageSize = 1 << 30

// Field numbers in CRIU's images/fdinfo.proto, and those that configs/criu/unix-sockets.patch adds.
const (
	fileInetSocket = 4
	fileUnixSocket = 16

	socketUID     = 1100
	socketGID     = 1101
	socketGroup   = 1102
	socketWaiting = 1103

	packetSender = 1100
	packetPID    = 1101
	packetUID    = 1102
	packetGID    = 1103
)

var errImage = errors.New("the image is damaged")

// readImage passes an image to parse, without its two magic numbers. CRIU does not create an image that would be empty.
func readImage(dir, name string, parse func([]byte) error) error {
	const header = 8
	data, err := bounded.ReadFile(filepath.Join(dir, name), maxImageSize)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = parse(data[min(header, len(data)):])
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w", filepath.Join(dir, name), err)
	}
	return nil
}

// cut splits data after n bytes.
func cut(data []byte, n uint32) (head, rest []byte, err error) {
	if uint64(n) > uint64(len(data)) {
		return nil, nil, errImage
	}
	return data[:n], data[n:], nil
}

// cutMessage splits data after its first message, which follows its length.
func cutMessage(data []byte) (message, rest []byte, err error) {
	length, rest, err := cut(data, 4)
	if err != nil {
		return nil, nil, err
	}
	return cut(rest, binary.LittleEndian.Uint32(length))
}

// eachField calls visit with the value of each field of a message, which is either an integer or bytes.
func eachField(message []byte, visit func(field protowire.Number, integer uint32, bytes []byte)) error {
	for len(message) > 0 {
		field, kind, length := protowire.ConsumeField(message)
		if length < 0 {
			return errImage
		}
		_, _, tag := protowire.ConsumeTag(message)
		if kind == protowire.BytesType {
			bytes, _ := protowire.ConsumeBytes(message[tag:])
			visit(field, 0, bytes)
		} else {
			integer, _ := protowire.ConsumeVarint(message[tag:])
			visit(field, uint32(integer), nil)
		}
		message = message[length:]
	}
	return nil
}

// parseSockets returns the unix sockets in files.img, by their ID in the images. It decodes no other entry, because a server can
// have many and the pod is frozen.
func parseSockets(image []byte) (map[uint32]*socket, error) {
	all := map[uint32]*socket{}
	return all, eachFile(image, fileUnixSocket, func(message []byte) error { return parseSocket(message, all) })
}

// eachFile calls visit with each entry of one kind in files.img.
func eachFile(image []byte, kind protowire.Number, visit func(message []byte) error) error {
	for len(image) > 0 {
		file, rest, err := cutMessage(image)
		if err != nil {
			return err
		}
		image = rest
		var message []byte
		err = eachField(file, func(field protowire.Number, _ uint32, bytes []byte) {
			if field == kind {
				message = bytes
			}
		})
		if err == nil && message != nil {
			err = visit(message)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func parseSocket(message []byte, into map[uint32]*socket) error {
	var e skunix.UnixSkEntry
	if err := proto.Unmarshal(message, &e); err != nil {
		return err
	}
	s := &socket{
		inode: e.GetIno(), kind: int(e.GetType()), listens: e.GetState() == stateListen, name: string(e.GetName()),
		peerInode: e.GetPeer(), shutdown: int(e.GetShutdown()), fd: -1,
	}
	into[e.GetId()] = s
	return eachField(e.ProtoReflect().GetUnknown(), func(field protowire.Number, n uint32, _ []byte) {
		switch field {
		case socketUID:
			s.creds.uid = n
		case socketGID:
			s.creds.gid = n
		case socketGroup:
			s.creds.groups = append(s.creds.groups, int(n))
		case socketWaiting:
			s.waiting = append(s.waiting, n)
		}
	})
}

// parseQueues adds the packets in sk-queues.img to their sockets.
func parseQueues(image []byte, sockets map[uint32]*socket) error {
	for len(image) > 0 {
		var e skpacket.SkPacketEntry
		var p packet
		message, rest, err := cutMessage(image)
		if err == nil {
			err = proto.Unmarshal(message, &e)
		}
		if err == nil {
			p.data, image, err = cut(rest, e.GetLength())
		}
		if err == nil {
			err = eachField(e.ProtoReflect().GetUnknown(), p.setField)
		}
		if err != nil {
			return err
		}
		if s := sockets[e.GetIdFor()]; s != nil {
			s.queue, s.descriptors = append(s.queue, p), s.descriptors || len(e.GetScm()) > 0
		}
	}
	return nil
}

func (p *packet) setField(field protowire.Number, n uint32, bytes []byte) {
	switch field {
	case packetSender:
		p.sender = string(bytes)
	case packetPID:
		p.hasCreds, p.pid = true, n
	case packetUID:
		p.uid = n
	case packetGID:
		p.gid = n
	}
}

// streamImage names the image of a TCP connection.
func streamImage(inode uint32) string { return fmt.Sprintf("tcp-stream-%x.img", inode) }

// parseSendQueue returns the unacknowledged and unsent data in a tcp-stream image, and the connection's state.
func parseSendQueue(image []byte) (data []byte, e *tcpstream.TcpStreamEntry, err error) {
	e = new(tcpstream.TcpStreamEntry)
	message, rest, err := cutMessage(image)
	if err == nil {
		err = proto.Unmarshal(message, e)
	}
	if err == nil {
		_, rest, err = cut(rest, e.GetInqLen())
	}
	if err == nil {
		data, _, err = cut(rest, e.GetOutqLen())
	}
	return data, e, err
}
