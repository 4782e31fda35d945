package sockets

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// providedFile lists the sockets that CRIU takes from this process; see configs/criu/unix-sockets.patch.
const providedFile = "unix-sockets"

// provider creates unix sockets for a restore, and completes them once CRIU has placed them in their processes.
type provider struct {
	unixSockets
	queues  map[uint32][]unixWaiting
	sockets []*socket // those that it provides
	pids    map[*Container]map[uint32]int
}

// plan reads from the images which sockets to provide.
func (p Pod) plan() (provider, error) {
	saved, _, err := p.readRecord()
	if err != nil {
		return provider{}, err
	}
	u, err := p.readSockets()
	if err != nil {
		return provider{}, err
	}
	chosen, err := u.choose(saved.UnixWaiting)
	return provider{unixSockets: u, queues: saved.UnixWaiting, sockets: chosen, pids: map[*Container]map[uint32]int{}}, err
}

// create creates the sockets, and lists them for each container's CRIU. They stay open until this process exits.
func (p *provider) create(netNS string) error {
	if err := p.each(netNS, p.open); err != nil {
		return err
	}
	lists := map[*Container][]byte{}
	for _, s := range p.sockets {
		var st unix.Stat_t
		if err := unix.Fstat(s.fd, &st); err != nil {
			return err
		}
		if lists[s.container] == nil {
			lists[s.container] = fmt.Appendln(nil, os.Getpid())
		}
		lists[s.container] = fmt.Appendln(lists[s.container], s.inode, s.fd, st.Ino)
	}
	for c, list := range lists {
		if err := os.WriteFile(filepath.Join(c.Work, providedFile), list, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// each takes all provided sockets through one step after the other.
func (p *provider) each(netNS string, steps ...func(*thread, *socket) error) error {
	return inNetwork(netNS, func(t *thread) error {
		for _, step := range steps {
			for _, s := range p.sockets {
				if err := step(t, s); err != nil {
					return fmt.Errorf("restoring %s: %w", s, err)
				}
			}
		}
		return nil
	})
}

func newSocket(kind int) (int, error) { return unix.Socket(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC, 0) }

// open creates a socket, or both ends of its connection. CRIU binds listeners and datagram sockets.
func (p *provider) open(t *thread, s *socket) (err error) {
	switch {
	case s.fd >= 0:
		return nil
	case !s.paired():
		if s.fd, err = newSocket(s.kind); err != nil || s.listens || s.kind == unix.SOCK_DGRAM {
			return err
		}
		return t.bind(s.fd, s.name)
	case s.kind == unix.SOCK_DGRAM || s.name == "" && s.peer.name == "":
		return t.as(s.creds, func() error {
			pair, err := unix.Socketpair(unix.AF_UNIX, s.kind|unix.SOCK_CLOEXEC, 0)
			if err == nil {
				s.fd, s.peer.fd = pair[0], pair[1]
			}
			return err
		})
	case s.peer.name == "" || s.name != "" && len(p.byName[s.name]) > 1: // accepted sockets share their listener's name
		return t.accept(s, s.peer)
	}
	return t.accept(s.peer, s)
}

// accept connects two sockets through a temporary listener, so that each has its name and sees its peer's credentials.
func (t *thread) accept(server, client *socket) error {
	listener, err := newSocket(server.kind)
	if err != nil {
		return err
	}
	defer unix.Close(listener)
	if client.fd, err = newSocket(client.kind); err != nil {
		return err
	}
	if err := errors.Join(t.bind(client.fd, client.name), t.bind(listener, server.name)); err != nil {
		return err
	}
	if err := t.as(client.creds, func() error { return unix.Listen(listener, 1) }); err != nil {
		return err
	}
	if err := t.connect(client.fd, listener, server.name, server.creds); err != nil {
		return err
	}
	server.fd, _, err = unix.Accept4(listener, unix.SOCK_CLOEXEC)
	return err
}

// finish connects the sockets to those of other containers, and restores their queues. CRIU must have restored all containers.
func (p *provider) finish(netNS string) error {
	return p.each(netNS, p.connectDatagrams, p.refillAcceptQueue, p.refill, p.shutDown)
}

func (p *provider) connectDatagrams(t *thread, s *socket) error {
	if s.kind != unix.SOCK_DGRAM || !s.crosses() || s.paired() {
		return nil
	}
	return t.connect(s.fd, s.peer.fd, s.peer.name, credentials{})
}

func (p *provider) refillAcceptQueue(t *thread, listener *socket) error {
	for i, inode := range listener.waiting {
		client := p.byInode[inode]
		if client != nil && !client.provided {
			continue
		}
		var w unixWaiting
		if queue := p.queues[listener.inode]; queue != nil {
			w = queue[i]
		} else {
			w = unixWaiting{UID: client.creds.uid, GID: client.creds.gid}
		}
		if err := t.requeue(listener, client, w); err != nil {
			return err
		}
	}
	return nil
}

// requeue puts a connection back into a listener's queue. client is nil if it has closed its socket.
func (t *thread) requeue(listener, client *socket, w unixWaiting) error {
	if client == nil {
		fd, err := newSocket(listener.kind)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		client = &socket{fd: fd}
	}
	if client.container != listener.container { // otherwise CRIU has connected it
		if err := t.connect(client.fd, listener.fd, listener.name, credentials{w.UID, w.GID, client.creds.groups}); err != nil {
			return err
		}
	}
	for _, message := range w.Messages {
		var control []byte
		if len(message) > 0 { // or SendmsgN would add a byte
			control = unix.UnixCredentials(&unix.Ucred{Pid: int32(os.Getpid()), Uid: w.UID, Gid: w.GID})
		}
		if err := send(client.fd, message, control, nil); err != nil {
			return err
		}
	}
	return nil
}

// refill sends a socket the packets that it had not read.
func (p *provider) refill(t *thread, s *socket) error {
	for _, packet := range s.queue {
		control, err := p.control(s, packet)
		if err == nil {
			err = t.resend(s, p.sender(s, packet), packet, control)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// control returns the control message with a packet's credentials, if it has any.
func (p *provider) control(s *socket, packet packet) (_ []byte, err error) {
	if !packet.hasCreds {
		return nil, nil
	}
	if packet.pid != 0 && p.pids[s.container] == nil {
		if p.pids[s.container], err = s.container.hostPIDs(); err != nil {
			return nil, err
		}
	}
	pid, found := p.pids[s.container][packet.pid]
	if !found {
		pid = os.Getpid() // reads as 0 in the pod, like that of any process in another container
	}
	return unix.UnixCredentials(&unix.Ucred{Pid: int32(pid), Uid: packet.uid, Gid: packet.gid}), nil
}

// resend sends a packet to s. from is nil if a temporary socket stands in for the sender.
func (t *thread) resend(s, from *socket, p packet, control []byte) error {
	if s.paired() {
		return send(from.fd, p.data, control, nil)
	}
	if from == nil {
		fd, err := newSocket(s.kind)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if err := t.bind(fd, p.sender); err != nil && !errors.Is(err, unix.EADDRINUSE) { // another socket has taken the name since
			return err
		}
		from = &socket{fd: fd}
	}
	return t.reach(s.fd, s.name, func(to unix.Sockaddr) error { return send(from.fd, p.data, control, to) })
}

func (p *provider) shutDown(_ *thread, s *socket) error {
	if s.shutdown == 0 {
		return nil
	}
	return unix.Shutdown(s.fd, s.shutdown-1)
}
