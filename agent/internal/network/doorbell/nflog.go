package doorbell

import (
	"errors"
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// logGroup is far from the low numbers that ulogd and firewalls use.
const logGroup = 0xd70e

// From linux/netfilter/nfnetlink_log.h.
const (
	msgConfig               = unix.NFNL_SUBSYS_ULOG<<8 | 1
	configCommand, bindCmd  = 1, 1
	attrPayload, attrPrefix = 9, 10
	genericHeader           = 4
)

// listen binds the log group. The kernel copies each packet without further settings.
func listen() (*netlink.Conn, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, err
	}
	bind, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: configCommand, Data: []byte{bindCmd}}})
	if err == nil {
		_, err = conn.Execute(netlink.Message{
			Header: netlink.Header{Type: msgConfig, Flags: netlink.Request | netlink.Acknowledge},
			Data:   append([]byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, logGroup >> 8, logGroup & 0xff}, bind...),
		})
	}
	if err = errors.Join(err, conn.SetReadBuffer(4<<20)); err != nil {
		return nil, errors.Join(fmt.Errorf("binding the NFLOG group %d: %w", logGroup, err), conn.Close())
	}
	return conn, nil
}

// parseLog returns the prefix and the packet of a log message.
func parseLog(message []byte) (prefix string, packet []byte) {
	attrs, err := netlink.NewAttributeDecoder(message[min(genericHeader, len(message)):])
	for err == nil && attrs.Next() {
		switch attrs.Type() {
		case attrPrefix:
			prefix = attrs.String()
		case attrPayload:
			packet = attrs.Bytes()
		}
	}
	return prefix, packet
}
