package backlog

import (
	"fmt"
	"strings"

	"github.com/cilium/ebpf/btf"
)

// field names a member of one of the kernel's structures.
type field string

const (
	taskFiles  field = "task_struct.files"
	filesTable field = "files_struct.fdt"
	tableFiles field = "fdtable.fd"
	fileObject field = "file.private_data"
	socketSock field = "socket.sk"

	sockCookie      field = "sock_common.skc_cookie"
	sockQueue       field = "sock.sk_receive_queue"
	sockPeerCred    field = "sock.sk_peer_cred"
	credUID         field = "cred.euid"
	credGID         field = "cred.egid"
	unixDescriptors field = "unix_sock.scm_stat" // starts with the number of descriptors in flight
	acceptQueue     field = "inet_connection_sock.icsk_accept_queue"
	acceptQueueHead field = "request_sock_queue.rskq_accept_head"
	requestNext     field = "request_sock.dl_next"
	requestSock     field = "request_sock.sk"
	tcpUnread       field = "tcp_sock.copied_seq"

	tcpReceived   field = "tcp_sock.rcv_nxt"
	tcpSendNext   field = "tcp_sock.snd_nxt"
	tcpWindow     field = "tcp_sock.snd_wnd"
	tcpRTT        field = "tcp_sock.srtt_us"    // times 8
	tcpLastActive field = "tcp_sock.tcp_mstamp" // in microseconds
	tcpTimeOffset field = "tcp_sock.tsoffset"
	tcpOptions    field = "tcp_sock.rx_opt"

	optionMSS        field = "tcp_options_received.mss_clamp"
	optionSACK       field = "tcp_options_received.sack_ok"
	optionScaling    field = "tcp_options_received.wscale_ok"
	optionPeerScale  field = "tcp_options_received.snd_wscale"
	optionOwnScale   field = "tcp_options_received.rcv_wscale"
	optionTimestamps field = "tcp_options_received.tstamp_ok"
	optionPeerTime   field = "tcp_options_received.ts_recent"

	requestMSS        field = "request_sock.mss"
	requestPeerTime   field = "request_sock.ts_recent"
	requestAcked      field = "inet_request_sock.acked"
	requestSACK       field = "inet_request_sock.sack_ok"
	requestScaling    field = "inet_request_sock.wscale_ok"
	requestPeerScale  field = "inet_request_sock.snd_wscale"
	requestOwnScale   field = "inet_request_sock.rcv_wscale"
	requestTimestamps field = "inet_request_sock.tstamp_ok"
	requestPeerISN    field = "tcp_request_sock.rcv_isn"
	requestOwnISN     field = "tcp_request_sock.snt_isn"
	requestTimeOffset field = "tcp_request_sock.ts_off"

	skbNext      field = "sk_buff.next"
	skbSock      field = "sk_buff.sk"
	skbSequence  field = "sk_buff.cb" // for TCP, starts with the sequence number
	skbLength    field = "sk_buff.len"
	skbPaged     field = "sk_buff.data_len"
	skbData      field = "sk_buff.data"
	skbHead      field = "sk_buff.head"
	skbEnd       field = "sk_buff.end"
	skbFragCount field = "skb_shared_info.nr_frags"
	skbFrags     field = "skb_shared_info.frags"

	packetRing  field = "packet_sock.rx_ring"
	ringBlocks  field = "packet_ring_buffer.pg_vec"
	blockBuffer field = "pgv.buffer"
	pipeBuffers field = "pipe_inode_info.bufs"
	pipePage    field = "pipe_buffer.page"
)

// layout says where the running kernel has those fields.
type layout struct {
	offsets    map[field]uint64
	members    map[field]btf.Member // with the offset in the outermost structure
	pageStruct int64                // size of a struct page
}

func readLayout(types *btf.Spec) (layout, error) {
	var page *btf.Struct
	if err := types.TypeByName("page", &page); err != nil {
		return layout{}, fmt.Errorf("looking for the kernel's struct page: %w", err)
	}
	l := layout{offsets: map[field]uint64{}, members: map[field]btf.Member{}, pageStruct: int64(page.Size)}
	for _, f := range []field{
		taskFiles, filesTable, tableFiles, fileObject, socketSock, sockCookie, sockQueue, sockPeerCred, credUID, credGID, unixDescriptors,
		acceptQueue, acceptQueueHead, requestNext, requestSock, tcpUnread, skbNext, skbSock, skbSequence, skbLength, skbPaged, skbData,
		skbHead, skbEnd, skbFragCount, skbFrags, packetRing, ringBlocks, blockBuffer, pipeBuffers, pipePage,
		tcpReceived, tcpSendNext, tcpWindow, tcpRTT, tcpLastActive, tcpTimeOffset, tcpOptions,
		optionMSS, optionSACK, optionScaling, optionPeerScale, optionOwnScale, optionTimestamps, optionPeerTime,
		requestMSS, requestPeerTime, requestAcked, requestSACK, requestScaling, requestPeerScale, requestOwnScale, requestTimestamps,
		requestPeerISN, requestOwnISN, requestTimeOffset,
	} {
		structure, member, _ := strings.Cut(string(f), ".")
		candidates, _ := types.AnyTypesByName(structure) // a function or a variable can have the same name
		found := false
		for i := 0; i < len(candidates) && !found; i++ {
			l.members[f], found = findMember(candidates[i], member)
		}
		l.offsets[f] = uint64(l.members[f].Offset.Bytes())
		if !found {
			return layout{}, fmt.Errorf("the kernel's BTF has no %s", f)
		}
	}
	return l, nil
}

// findMember finds a member, including one inside an anonymous struct or union.
func findMember(in btf.Type, name string) (_ btf.Member, found bool) {
	var members []btf.Member
	switch in := btf.UnderlyingType(in).(type) {
	case *btf.Struct:
		members = in.Members
	case *btf.Union:
		members = in.Members
	}
	for _, m := range members {
		if m.Name == name {
			return m, true
		}
		if m.Name != "" {
			continue
		}
		if inner, found := findMember(m.Type, name); found {
			inner.Offset += m.Offset
			return inner, true
		}
	}
	return btf.Member{}, false
}
