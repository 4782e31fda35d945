package testapp

import (
	"bytes"
	"encoding/binary"
	"os"

	"golang.org/x/sys/unix"
)

// mapFile maps a file into memory for good, and closes it.
func (s *Server) mapFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	memory, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err == nil {
		s.locked(func() { s.mapped[path] = memory })
	}
	return err
}

// watch counts what is renamed into a directory, which is how programs notice an update of a ConfigMap. For a file it counts its deletion.
func (s *Server) watch(path string) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return err
	}
	events := os.NewFile(uintptr(fd), "inotify")
	if _, err := unix.InotifyAddWatch(fd, path, unix.IN_MOVED_TO|unix.IN_DELETE_SELF); err != nil {
		events.Close()
		return err
	}
	go func() {
		for buffer := make([]byte, 4096); ; {
			n, err := events.Read(buffer)
			if err != nil {
				return
			}
			for rest := buffer[:n]; len(rest) > 0; {
				end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(rest[12:])
				if name := bytes.TrimRight(rest[unix.SizeofInotifyEvent:end], "\x00"); binary.NativeEndian.Uint32(rest[4:])&unix.IN_IGNORED == 0 {
					s.locked(func() { s.events[path+":"+string(name)]++ })
				}
				rest = rest[end:]
			}
		}
	}()
	return nil
}
