package ruleset

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// ownPrefix starts the names of the tables that drover adds to a pod.
const ownPrefix = "drover-"

// Message creates one table, chain, object, set or rule, or adds elements to a set.
type Message struct {
	Type       uint8  `json:"type"` // NFT_MSG_NEW…
	Family     uint8  `json:"family"`
	Attributes []byte `json:"attributes"`
}

// Attributes that package unix lacks (linux/netfilter/nf_tables.h).
const (
	tableName                    = 1 // in every message
	tableHandle, tableOwner      = 4, 7
	hookDevices, objectHandle    = 4, 6
	setHandle, setType, setCount = 16, 19, 20
)

// kind is something that nftables lists.
type kind struct {
	list, create uint8
	readOnly     []uint16 // attributes that the kernel assigns
}

// kinds returns each kind after those that it can refer to.
func kinds() []kind {
	return []kind{
		{unix.NFT_MSG_GETTABLE, unix.NFT_MSG_NEWTABLE, []uint16{unix.NFTA_TABLE_USE, tableHandle}},
		{unix.NFT_MSG_GETCHAIN, unix.NFT_MSG_NEWCHAIN, []uint16{unix.NFTA_CHAIN_USE, unix.NFTA_CHAIN_HANDLE}},
		{unix.NFT_MSG_GETOBJ, unix.NFT_MSG_NEWOBJ, []uint16{unix.NFTA_OBJ_USE, objectHandle}},
		{unix.NFT_MSG_GETSET, unix.NFT_MSG_NEWSET, []uint16{setHandle, setType, setCount}},
		{unix.NFT_MSG_GETRULE, unix.NFT_MSG_NEWRULE, []uint16{unix.NFTA_RULE_HANDLE, unix.NFTA_RULE_POSITION}},
	}
}

// attributes are those of one message, or those nested in one attribute.
type attributes []netlink.Attribute

func typeOf(a netlink.Attribute) uint16 { return a.Type &^ (netlink.Nested | netlink.NetByteOrder) }

// get returns the value of an attribute, or nil.
func (all attributes) get(kind uint16) []byte {
	if at := slices.IndexFunc(all, func(a netlink.Attribute) bool { return typeOf(a) == kind }); at >= 0 {
		return all[at].Data
	}
	return nil
}

func (all attributes) text(kind uint16) string { return unix.ByteSliceToString(all.get(kind)) }

// is reports whether an attribute is that number.
func (all attributes) is(kind uint16, n uint32) bool { return slices.Equal(all.get(kind), number(n)) }

func number(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

// nested parses the value of an attribute. The kernel wrote it, so it is well formed.
func nested(value []byte) attributes {
	all, _ := netlink.UnmarshalAttributes(value)
	return all
}

// item is one entry of a listing.
type item struct {
	family uint8
	attributes
}

func (i item) message(kind uint8) (Message, error) {
	encoded, err := netlink.MarshalAttributes(i.attributes)
	return Message{kind, i.family, encoded}, err
}

func (m Message) request(flags netlink.HeaderFlags) netlink.Message {
	return netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | netlink.HeaderType(m.Type), Flags: netlink.Request | flags},
		Data:   append([]byte{m.Family, unix.NFNETLINK_V0, 0, 0}, m.Attributes...),
	}
}

// session talks to the nftables of the namespace in which it was opened.
type session struct{ conn *netlink.Conn }

func withSession(do func(session) error) error {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return err
	}
	// Closing waits 10 to 20 ms for a kernel grace period, which a frozen pod should not.
	defer func() { go conn.Close() }() //nolint:errcheck // the kernel has answered
	return do(session{conn})
}

// list returns the items of a kind that have the attributes of the query. It leaves out those of drover's tables.
func (s session) list(kind uint8, query item) (all []item, err error) {
	m, err := query.message(kind)
	if err != nil {
		return nil, err
	}
	answers, err := s.conn.Execute(m.request(netlink.Dump))
	for _, a := range answers {
		const header = 4 // struct nfgenmsg
		if i := (item{a.Data[0], nested(a.Data[header:])}); !strings.HasPrefix(i.text(tableName), ownPrefix) {
			all = append(all, i)
		}
	}
	return all, err
}

func readNftables() (all []Message, err error) {
	err = withSession(func(s session) error {
		for _, k := range kinds() {
			items, err := s.list(k.list, item{})
			for i := 0; i < len(items) && err == nil; i++ {
				var more []Message
				more, err = s.recreate(k, items[i], len(all))
				all = append(all, more...)
			}
			if err != nil || len(all) == 0 {
				return err
			}
		}
		return nil
	})
	if len(all) == 0 && (errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EPROTONOSUPPORT)) { // the kernel lacks nf_tables
		return nil, nil
	}
	return all, err
}

// recreate returns the messages that create an item. id is unique in its ruleset.
func (s session) recreate(k kind, i item, id int) (all []Message, err error) {
	i.attributes = slices.DeleteFunc(i.attributes, func(a netlink.Attribute) bool { return slices.Contains(k.readOnly, typeOf(a)) })
	var elements []item
	switch k.create {
	case unix.NFT_MSG_NEWTABLE:
		if i.get(tableOwner) != nil {
			err = unmovable("the nftables table %s that a process owns", i.text(tableName))
		}
	case unix.NFT_MSG_NEWCHAIN:
		if hook := nested(i.get(unix.NFTA_CHAIN_HOOK)); hook.get(unix.NFTA_HOOK_DEV) != nil || hook.get(hookDevices) != nil {
			err = unmovable("the nftables chain %s on a device", i.text(unix.NFTA_CHAIN_NAME))
		}
	case unix.NFT_MSG_NEWSET:
		name := attributes{{Type: unix.NFTA_SET_ELEM_LIST_TABLE, Data: i.get(tableName)}, {Type: unix.NFTA_SET_ELEM_LIST_SET, Data: i.get(unix.NFTA_SET_NAME)}}
		elements, err = s.list(unix.NFT_MSG_GETSETELEM, item{i.family, name})
		i.attributes = append(i.attributes, netlink.Attribute{Type: unix.NFTA_SET_ID, Data: number(uint32(id))})
	case unix.NFT_MSG_NEWRULE:
		i, err = completeRule(i)
	}
	add := func(kind uint8, i item) {
		m, failed := i.message(kind)
		all, err = append(all, m), errors.Join(err, failed)
	}
	add(k.create, i)
	for _, e := range elements {
		add(unix.NFT_MSG_NEWSETELEM, e)
	}
	return all, err
}

func loadNftables(all []Message) error {
	return withSession(func(s session) error {
		present, err := s.list(unix.NFT_MSG_GETTABLE, item{})
		if err != nil {
			return err
		}
		var batch []netlink.Message
		for _, table := range present {
			m, err := item{table.family, attributes{{Type: tableName, Data: table.get(tableName)}}}.message(unix.NFT_MSG_DELTABLE)
			if err != nil {
				return err
			}
			batch = append(batch, m.request(0))
		}
		for _, m := range all {
			batch = append(batch, m.request(netlink.Create|netlink.Append))
		}
		return s.commit(batch)
	})
}

// commit applies the messages as one transaction.
func (s session) commit(batch []netlink.Message) error {
	if len(batch) == 0 {
		return nil
	}
	batch[len(batch)-1].Header.Flags |= netlink.Acknowledge // any error arrives before that
	mark := func(kind netlink.HeaderType) []netlink.Message {
		return []netlink.Message{{Header: netlink.Header{Type: kind, Flags: netlink.Request}, Data: []byte{0, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}}}
	}
	if err := s.conn.SetWriteBuffer(4 * maxSize); err != nil {
		return fmt.Errorf("enlarging a netlink buffer: %w", err)
	}
	if _, err := s.conn.SendMessages(slices.Concat(mark(unix.NFNL_MSG_BATCH_BEGIN), batch, mark(unix.NFNL_MSG_BATCH_END))); err != nil {
		return err
	}
	_, err := s.conn.Receive()
	return err
}
