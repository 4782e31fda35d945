package sockets

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// socket is a unix socket in the images.
type socket struct {
	container   *Container
	inode       uint32 // on the source
	kind        int    // such as SOCK_STREAM
	name        string // as in a struct sockaddr_un
	listens     bool
	waiting     []uint32 // the inode of each client in the accept queue, or 0 if that has closed its socket
	peerInode   uint32
	peer        *socket     // for a client that waits to be accepted, the listener
	creds       credentials // of the peer; of the socket itself if it listens, or waits to be accepted
	shutdown    int         // 0, or 1 plus the argument of shutdown(2)
	queue       []packet
	descriptors bool // the queue holds some

	provided bool // a restore creates it for CRIU
	fd       int  // once it is created
}

// packet is a message in a socket's queue.
type packet struct {
	data          []byte
	sender        string // the name of a datagram's sender
	hasCreds      bool
	pid, uid, gid uint32 // pid is 0 if the sender is not in the container
}

// credentials are what SO_PEERCRED and SO_PEERGROUPS report.
type credentials struct {
	uid, gid uint32
	groups   []int
}

func (s *socket) paired() bool { return s.peer != nil && s.peer != s && s.peer.peer == s }

// crosses reports whether the socket's peer is in another container.
func (s *socket) crosses() bool { return s.peer != nil && s.peer.container != s.container }

func (s *socket) String() string {
	name := s.name
	if s.peer != nil {
		name = cmp.Or(name, s.peer.name)
	}
	if name = strings.ReplaceAll(strings.TrimRight(name, "\x00"), "\x00", "@"); name == "" {
		return "a unix socket of container " + s.container.Name
	}
	return fmt.Sprintf("the unix socket %s of container %s", name, s.container.Name)
}

// unixSockets are the unix sockets of a pod.
type unixSockets struct {
	all     []*socket // sorted by inode
	byInode map[uint32]*socket
	byName  map[string][]*socket
}

// readSockets reads the unix sockets of all containers, and finds their peers.
func (p Pod) readSockets() (unixSockets, error) {
	u := unixSockets{byInode: map[uint32]*socket{}, byName: map[string][]*socket{}}
	for i, c := range p.Containers {
		var byID map[uint32]*socket
		err := readImage(c.Images, "files.img", func(image []byte) (err error) {
			byID, err = parseSockets(image)
			return err
		})
		if err == nil {
			err = readImage(c.Images, "sk-queues.img", func(image []byte) error { return parseQueues(image, byID) })
		}
		if err != nil {
			return u, err
		}
		for _, s := range byID {
			s.container, u.byInode[s.inode] = &p.Containers[i], s
		}
	}
	for _, inode := range slices.Sorted(maps.Keys(u.byInode)) {
		s := u.byInode[inode]
		if s.peer = u.byInode[s.peerInode]; s.peer == nil && s.peerInode != 0 {
			return u, fmt.Errorf("%s is connected to a process outside the pod", s)
		}
		if slices.ContainsFunc(s.waiting, func(client uint32) bool { return client != 0 && u.byInode[client] == nil }) {
			return u, fmt.Errorf("a process outside the pod waits to be accepted on %s", s)
		}
		u.all, u.byName[s.name] = append(u.all, s), append(u.byName[s.name], s)
	}
	return u, nil
}

// choose marks and returns the sockets that a restore provides, because CRIU could not restore them alone.
func (u unixSockets) choose(queues map[uint32][]unixWaiting) (chosen []*socket, err error) {
	provide := func(sockets ...*socket) {
		for _, s := range sockets {
			if s != nil && !s.provided {
				s.provided, chosen = true, append(chosen, s)
			}
		}
	}
	for _, s := range u.all {
		if s.crosses() {
			provide(s, s.peer)
		}
		queue := queues[s.inode]
		if len(queue) != len(s.waiting) && (queue != nil || slices.Contains(s.waiting, 0)) {
			return nil, fmt.Errorf("the accept queue of %s has changed during the dump", s)
		}
		for i, w := range queue {
			if client := u.byInode[s.waiting[i]]; client == nil || len(w.Messages) > 0 {
				provide(s, client)
			}
		}
		if s.canRefill() && (s.peer == nil || s.peer.canRefill()) && slices.ContainsFunc(s.queue, packet.needsSender) {
			provide(s)
		}
	}
	for i := 0; i < len(chosen); i++ { // it grows
		s := chosen[i]
		if s.descriptors {
			return nil, fmt.Errorf("descriptors from another container wait unread in %s; try again", s)
		}
		for _, p := range s.queue {
			provide(u.sender(s, p))
		}
	}
	return chosen, nil
}

// canRefill reports whether a restore can reach a datagram socket by its name, and rebuild its queue.
func (s *socket) canRefill() bool {
	return s.kind == unix.SOCK_DGRAM && s.name != "" && !s.paired() && !s.descriptors
}

// needsSender reports whether CRIU would lose where a datagram is from.
func (p packet) needsSender() bool { return p.sender != "" || p.hasCreds && p.pid == 0 }

// sender returns the socket that must send a packet to s again. It returns nil if a temporary one will do.
func (u unixSockets) sender(s *socket, p packet) *socket {
	if s.peer != nil {
		return s.peer // a connected socket takes packets from no other
	}
	if strings.HasPrefix(p.sender, "\x00") { // no second socket can have that name
		if i := slices.IndexFunc(u.byName[p.sender], (*socket).canRefill); i >= 0 {
			return u.byName[p.sender][i]
		}
	}
	return nil
}
