package preflight

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// mapped identifies a mapped file as /proc/PID/maps does.
type mapped struct {
	dev, ino, path string
	private        bool
}

// checkMappings checks a process's memory mappings (criu/proc_parse.c, parse_smaps). It checks each file once per container.
func (sc *scanner) checkMappings(p *process) error {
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
			sc.report.Space += size
		}
		if isReservation(fields) {
			reservations++
		}
		if len(fields) < 6 { // anonymous
			private += size
			continue
		}
		m := mapped{fields[3], fields[4], strings.Join(fields[5:], " "), own}
		if err := sc.checkMapping(p, fields[0], m); err != nil && !isGone(err) {
			return err
		}
	}
	sc.report.MaxMappings = max(sc.report.MaxMappings, count)
	if sc.reservations {
		largest, err := largestReservation(p.pid, reservations)
		if err != nil {
			return err
		}
		sc.report.Reservation = max(sc.report.Reservation, largest)
	}
	reserved := private - p.status.bytes("RssAnon")
	sc.report.Reserved = max(sc.report.Reserved, reserved)
	if reserved > MostReserved && !sc.scans {
		sc.refuse(p, "use Linux 6.7 or newer, or reserve less (MariaDB: innodb_buffer_pool_size_max; .NET: limits.memory, or DOTNET_GCRegionRange)",
			"it has reserved %d GiB of address space, which this kernel can scan only page by page", reserved>>30)
	}
	return lines.Err()
}

// length returns the size of an address range such as "7f00-7f01".
func length(addresses string) int64 {
	start, end := bounds(addresses)
	return end - start
}

func bounds(addresses string) (start, end int64) {
	first, last, _ := strings.Cut(addresses, "-")
	start, _ = strconv.ParseInt(first, 16, 64) // kernel addresses overflow and saturate at the maximum
	end, _ = strconv.ParseInt(last, 16, 64)
	return start, end
}

func (sc *scanner) checkMapping(p *process, addresses string, m mapped) error {
	if strings.HasPrefix(m.path, "/SYSV") { // as the kernel names it (ipc/shm.c)
		p.container.attached = p
	}
	sc.checkRecordLocks(p, m.path)
	start, end := bounds(addresses) // maps pads low addresses with zeros, and map_files does not
	link := fmt.Sprintf("/proc/%d/map_files/%x-%x", p.pid, start, end)
	switch {
	case isInternal(m.path) && m.dev != fmt.Sprintf("%02x:%02x", unix.Major(sc.shmem), unix.Minor(sc.shmem)):
		return sc.countHuge(p, m, link, end-start)
	case m.path == "[uprobes]": // the kernel keeps this mapping after the tracer has gone
		sc.refuse(p, "stop the tracer, and then restart the container", "it contains a tracer's breakpoints (uprobes)")
		return nil
	case strings.HasPrefix(m.path, "/[aio]"):
		return sc.checkAsynchronous(p)
	case strings.HasPrefix(m.path, "anon_inode:"):
		sc.checkAnonymousMapping(p, strings.Trim(strings.TrimPrefix(m.path, "anon_inode:"), "[]"))
		return nil
	case m.ino == "0", strings.HasPrefix(m.path, "socket:"), p.container.checked[m]: // CRIU dumps the rings of packet sockets
		return nil
	}
	p.container.checked[m] = true
	f, err := statFile(link)
	if err != nil {
		return err
	}
	// An overlay maps the file below it, and not the one that has the locks. Anonymous memory never had a descriptor.
	if p.container.mounts[f.mount].kind != "overlay" && (f.dev != sc.shmem || strings.HasPrefix(m.path, "/memfd:")) {
		sc.report.MapsFiles = true
	}
	return sc.checkFile(p, f, m.path, link)
}

// checkRecordLocks finds a POSIX lock on a mapped file, which an unpatched CRIU releases.
func (sc *scanner) checkRecordLocks(p *process, path string) {
	for _, fd := range p.files[path] {
		if info, _ := p.fdinfo(fd); bytes.Contains(info, []byte(" POSIX ")) { // a descriptor that was closed meanwhile has no lock
			sc.relies(p, preserve.MappedLocks)
		}
	}
	delete(p.files, path) // a file has many mappings
}

// countHuge counts a mapping of huge pages as CRIU restores it: once if it is shared, and otherwise for each process. A restore
// takes all reserved pages from the pool, even untouched ones.
func (sc *scanner) countHuge(p *process, m mapped, link string, bytes int64) error {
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
		counted := sc.objects[object{kind, f.ino}] != nil
		if sc.addHolder(kind, f.ino, p); counted {
			return nil
		}
		if bytes, reserved = f.size, f.length; kind == "huge" {
			sc.report.SharedHuge += bytes
		}
	}
	sc.report.Memory += bytes
	sc.report.Images += bytes
	sc.report.Huge += bytes
	sc.report.HugePool[f.block] += reserved
	return nil
}

// checkAnonymousMapping refuses a mapping of an anonymous inode.
func (sc *scanner) checkAnonymousMapping(p *process, name string) {
	for _, u := range unsupportedAnonInodes {
		if strings.HasPrefix(name, u.name) {
			sc.refuse(p, u.fix, "%s", u.reason)
			return
		}
	}
	sc.refuse(p, "unmap the object", "it maps an object of type %q, which CRIU does not support", name)
}

// checkAsynchronous checks a process that has an io_setup(2) ring. CRIU recreates the ring without its pending requests
// (criu/pie/parasite.c, parasite_check_aios). Only O_DIRECT requests can be pending; all others complete on submission. So a
// ring alone is allowed: nginx has one and rarely uses it.
func (sc *scanner) checkAsynchronous(p *process) error {
	fds, err := numbers(fmt.Sprintf("/proc/%d/fd", p.pid))
	if err != nil {
		return err
	}
	for _, fd := range fds {
		link, err := readLink(p.link(fd))
		if err != nil || !strings.HasPrefix(link, "/") {
			continue // not a file, or just closed
		}
		if info, err := p.fdinfo(fd); err == nil && flags(info)&unix.O_DIRECT != 0 {
			sc.refuse(p, "disable asynchronous I/O in the program's configuration (MySQL, MariaDB: innodb_use_native_aio=0)",
				"it uses asynchronous I/O on %s, and pending requests would be lost", link)
			return nil
		}
	}
	return nil
}
