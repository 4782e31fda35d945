package preflight

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// mapped is a file that is mapped, as /proc/PID/maps names it.
type mapped struct {
	dev, ino, path string
	private        bool
}

// checkMappings looks at what a process maps (criu/proc_parse.c, parse_smaps). Files that several processes of the container
// map are looked at once.
func (l *look) checkMappings(p *process) error {
	maps, err := os.Open(fmt.Sprintf("/proc/%d/maps", p.pid))
	if err != nil {
		return err
	}
	defer maps.Close()
	count, reservations, private := 0, 0, int64(0)
	lines := bufio.NewScanner(maps)
	for ; lines.Scan(); count++ {
		// 7f00-7f01 rw-s 00000000 08:01 42                         /a/path
		fields := strings.Fields(lines.Text())
		size := length(fields[0])
		own := strings.HasSuffix(fields[1], "p")
		if own {
			l.report.Space += size
		}
		if isReservation(fields) {
			reservations++
		}
		if len(fields) < 6 { // anonymous
			private += size
			continue
		}
		m := mapped{fields[3], fields[4], strings.Join(fields[5:], " "), own}
		if err := l.checkMapping(p, fields[0], m); err != nil && !ended(err) {
			return err
		}
	}
	l.report.MaxMappings = max(l.report.MaxMappings, count)
	if l.reservations {
		largest, err := largestReservation(p.pid, reservations)
		if err != nil {
			return err
		}
		l.report.Reservation = max(l.report.Reservation, largest)
	}
	reserved := private - p.status.bytes("RssAnon")
	l.report.Reserved = max(l.report.Reserved, reserved)
	if reserved > MostReserved && !l.scans {
		l.refuse(p, "use Linux 6.7 or newer, or reserve less (MariaDB: innodb_buffer_pool_size_max; .NET: limits.memory, or DOTNET_GCRegionRange)",
			"it has reserved %d GiB of address space, which this kernel can scan only page by page", reserved>>30)
	}
	return lines.Err()
}

// length is that of a range of addresses, "7f00-7f01".
func length(addresses string) int64 {
	first, last, _ := strings.Cut(addresses, "-")
	start, _ := strconv.ParseInt(first, 16, 64) // the largest number for what is beyond, which is the kernel's
	end, _ := strconv.ParseInt(last, 16, 64)
	return end - start
}

func (l *look) checkMapping(p *process, addresses string, m mapped) error {
	if strings.HasPrefix(m.path, "/SYSV") { // as the kernel names it (ipc/shm.c)
		p.container.attached = p
	}
	link := fmt.Sprintf("/proc/%d/map_files/%s", p.pid, addresses)
	switch {
	case isInternal(m.path) && m.dev != fmt.Sprintf("%02x:%02x", unix.Major(l.shmem), unix.Minor(l.shmem)):
		return l.countHuge(p, m, link, length(addresses))
	case m.path == "[uprobes]":
		l.refuse(p, "stop the tracer", "it contains a tracer's breakpoints (uprobes)")
		return nil
	case strings.HasPrefix(m.path, "/[aio]"):
		return l.checkAsynchronous(p)
	case strings.HasPrefix(m.path, "anon_inode:"):
		l.checkAnonymousMapping(p, strings.Trim(strings.TrimPrefix(m.path, "anon_inode:"), "[]"))
		return nil
	case m.ino == "0", strings.HasPrefix(m.path, "socket:"), p.container.looked[m]: // rings of packet sockets are dumped
		return nil
	}
	p.container.looked[m] = true
	f, err := statFile(link)
	if err != nil {
		return err
	}
	return l.checkFile(p, f, m.path, link)
}

// countHuge counts a mapping of so many bytes of huge pages: once for all who share it, else for each, as CRIU restores it. That takes all
// from the pool that was reserved, touched or not.
func (l *look) countHuge(p *process, m mapped, link string, bytes int64) error {
	f, err := statFile(link)
	if err != nil {
		return err
	}
	reserved := bytes
	if !m.private {
		kind := "huge"
		if strings.HasPrefix(m.path, "/SYSV") {
			kind = "huge segment"
		}
		counted := l.objects[object{kind, f.ino}] != nil
		if l.note(kind, f.ino, p); counted {
			return nil
		}
		if bytes, reserved = f.size, f.length; kind == "huge" {
			l.report.SharedHuge += bytes
		}
	}
	l.report.Memory += bytes
	l.report.Images += bytes
	l.report.Huge += bytes
	l.report.HugePool[f.block] += reserved
	return nil
}

// checkAnonymousMapping refuses what has no file.
func (l *look) checkAnonymousMapping(p *process, name string) {
	for _, u := range undumped {
		if strings.HasPrefix(name, u.name) {
			l.refuse(p, u.cure, "%s", u.reason)
			return
		}
	}
	l.refuse(p, "unmap the object", "it maps an object of type %q, which CRIU does not support", name)
}

// checkAsynchronous looks at a process with a ring of io_setup(2). CRIU makes it anew without what is under way (criu/pie/parasite.c,
// parasite_check_aios). That can only be what is read and written past the page cache; all else is over when it has been asked for. nginx
// has such a ring, and mostly no use for it.
func (l *look) checkAsynchronous(p *process) error {
	fds, err := numbers(fmt.Sprintf("/proc/%d/fd", p.pid))
	if err != nil {
		return err
	}
	for _, fd := range fds {
		link, err := readLink(p.link(fd))
		if err != nil || !strings.HasPrefix(link, "/") {
			continue // or closed just now
		}
		if info, err := p.fdinfo(fd); err == nil && flags(info)&unix.O_DIRECT != 0 {
			l.refuse(p, "disable asynchronous I/O in the program's configuration (MySQL, MariaDB: innodb_use_native_aio=0)",
				"it uses asynchronous I/O on %s, and pending requests would be lost", link)
			return nil
		}
	}
	return nil
}
