package ruleset

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Socket options of both families (linux/netfilter_ipv4/ip_tables.h).
const getInfo, getEntries, setReplace = 64, 65, 64

// Table is a table of iptables-legacy or ip6tables-legacy. Its counters are not kept.
type Table struct {
	Name       string    `json:"name"`
	IPv6       bool      `json:"ipv6,omitempty"`
	Hooks      uint32    `json:"hooks"`
	Starts     [5]uint32 `json:"starts"` // offsets in Entries, for each hook
	Underflows [5]uint32 `json:"underflows"`
	Count      uint32    `json:"count"`
	Entries    []byte    `json:"entries"`
}

// info is struct ipt_getinfo.
type info struct {
	Name               [32]byte
	Hooks              uint32
	Starts, Underflows [5]uint32
	Count, Size        uint32
}

// replacement is struct ipt_replace on a 64-bit kernel, without the entries that follow it.
type replacement struct {
	Name               [32]byte
	Hooks, Count, Size uint32
	Starts, Underflows [5]uint32
	OldCount           uint32
	OldCounters        uint64 // where the kernel writes them
}

func readLegacy() (all []Table, err error) {
	for _, family := range []string{"ip", "ip6"} {
		names, err := os.ReadFile("/proc/thread-self/net/" + family + "_tables_names")
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for name := range strings.FieldsSeq(string(names)) {
			t := Table{Name: name, IPv6: family == "ip6"}
			if err := t.read(); err != nil {
				return nil, fmt.Errorf("reading the table %s of %stables-legacy: %w", name, family, err)
			}
			all = append(all, t)
		}
	}
	return all, nil
}

func (t *Table) read() error {
	now, err := t.info()
	if err != nil {
		return err
	}
	const header = 40 // of struct ipt_get_entries
	request := make([]byte, header+now.Size)
	binary.NativeEndian.PutUint32(request[copy(request, now.Name[:]):], now.Size)
	t.Hooks, t.Starts, t.Underflows, t.Count, t.Entries = now.Hooks, now.Starts, now.Underflows, now.Count, request[header:]
	return t.option(unix.SYS_GETSOCKOPT, getEntries, request)
}

// info describes the table of that name in the calling thread's namespace. The kernel creates it if it is missing.
func (t *Table) info() (i info, err error) {
	request := make([]byte, binary.Size(i))
	copy(request[:len(i.Name)-1], t.Name)
	if err := t.option(unix.SYS_GETSOCKOPT, getInfo, request); err != nil {
		return i, err
	}
	_, err = binary.Decode(request, binary.NativeEndian, &i)
	return i, err
}

func (t *Table) load() error {
	old, err := t.info()
	if err != nil {
		return err
	}
	counters := make([][2]uint64, old.Count+1)
	var pinner runtime.Pinner
	pinner.Pin(&counters[0])
	defer pinner.Unpin()
	request, err := binary.Append(nil, binary.NativeEndian, replacement{
		old.Name, t.Hooks, t.Count, uint32(len(t.Entries)), t.Starts, t.Underflows, old.Count, uint64(uintptr(unsafe.Pointer(&counters[0]))),
	})
	if err != nil {
		return err
	}
	return t.option(unix.SYS_SETSOCKOPT, setReplace, append(request, t.Entries...))
}

// option gets or sets a socket option in the table's family.
func (t *Table) option(call, name uintptr, value []byte) error {
	family, level := unix.AF_INET, uintptr(unix.SOL_IP)
	if t.IPv6 {
		family, level = unix.AF_INET6, unix.SOL_IPV6
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	size := uint32(len(value))
	var errno unix.Errno
	if call == unix.SYS_GETSOCKOPT {
		_, _, errno = unix.Syscall6(call, uintptr(fd), level, name, uintptr(unsafe.Pointer(&value[0])), uintptr(unsafe.Pointer(&size)), 0)
	} else {
		_, _, errno = unix.Syscall6(call, uintptr(fd), level, name, uintptr(unsafe.Pointer(&value[0])), uintptr(size), 0)
	}
	if errno != 0 {
		return errno
	}
	return nil
}
