package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
)

// BootIDFile holds an id that changes with each boot; see proc_sys_kernel(5).
const BootIDFile = "/proc/sys/kernel/random/boot_id"

// Sysctl reads a numeric kernel setting, such as "vm.max_map_count".
func Sysctl(name string) (int, error) {
	return ReadNumber(filepath.Join("/proc/sys", strings.ReplaceAll(name, ".", "/")))
}

// ReadNumber reads a file of /proc or /sys that holds one number.
func ReadNumber(path string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// Memory is the state of the host's memory, in bytes.
type Memory struct {
	Total        int64 // RAM and swap
	Available    int64
	HugePageSize int64 // the default size
	Uncommitted  int64 // address space that strict overcommit would still grant
}

// ReadMemory reads /proc/meminfo. Values that are missing there are 0.
func ReadMemory() Memory {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return Memory{}
	}
	m, err := proc.Meminfo()
	if err != nil {
		return Memory{}
	}
	value := func(bytes *uint64) int64 {
		if bytes == nil {
			return 0
		}
		return int64(*bytes)
	}
	return Memory{
		Total: value(m.MemTotalBytes) + value(m.SwapTotalBytes), Available: value(m.MemAvailableBytes),
		HugePageSize: value(m.HugepagesizeBytes), Uncommitted: value(m.CommitLimitBytes) - value(m.CommittedASBytes),
	}
}

// memoryReserve is what the host needs besides a pod that wakes, in bytes.
const memoryReserve = 64 << 20

// Lacks says why the host can't give a pod that many bytes, or returns "".
func (m Memory) Lacks(need int64) string {
	if m.Total == 0 || m.Available >= need+memoryReserve {
		return ""
	}
	return fmt.Sprintf("%d MiB of memory are available, and the pod needs %d MiB and %d MiB in reserve", m.Available>>20, need>>20, memoryReserve>>20)
}
