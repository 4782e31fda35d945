package preflight

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strings"
)

// MostReserved is the most unused address space, in bytes, that a process may have on a kernel without PAGEMAP_SCAN. CRIU then
// reads 8 bytes of page map per page while the pod is paused (criu/pagemap-cache.c).
const MostReserved = 256 << 30

// minReservation is the size in bytes up to which a reservation is ignored: every host has that much memory.
const minReservation = 1 << 30

// isReservation reports whether a line of /proc/PID/maps is a large, private, unwritable mapping.
func isReservation(line []string) bool {
	return length(line[0]) > minReservation && line[1][1] != 'w' && line[1][3] == 'p'
}

// largestReservation returns the size in bytes of the largest reservation that the kernel would charge if it became writable.
// That excludes MAP_NORESERVE mappings, such as Java's and V8's. It stops reading after many reservations.
func largestReservation(pid, many int) (int64, error) {
	smaps, err := os.Open(fmt.Sprintf("/proc/%d/smaps", pid))
	if err != nil {
		return 0, err
	}
	defer smaps.Close()
	size, largest := int64(0), int64(0)
	lines := bufio.NewScanner(smaps)
	for many > 0 && lines.Scan() {
		fields := strings.Fields(lines.Text())
		switch {
		case !strings.HasSuffix(fields[0], ":"): // 7f00-7f01 ---p 00000000 00:00 0
			size = 0
			if isReservation(fields) {
				size = length(fields[0])
			}
		case fields[0] == "VmFlags:" && size > 0:
			many--
			if !slices.Contains(fields, "nr") {
				largest = max(largest, size)
			}
		}
	}
	return largest, lines.Err()
}
