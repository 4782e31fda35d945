//go:build root

package isolation

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// HugePage is the size of the pages that [HugePages] brings, in bytes.
const HugePage = 2 << 20

const pool = "/sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages"

// HugePages adds n pages to the host's pool until a test ends. No namespace has a pool of its own, so tests that need some take turns.
func HugePages(t *testing.T, n int) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("changing the number of huge pages, which takes root and a kernel with CONFIG_HUGETLBFS: %v", err)
		}
	}
	size := func() int {
		text, err := os.ReadFile(pool)
		check(err)
		pages, err := strconv.Atoi(strings.TrimSpace(string(text)))
		check(err)
		return pages
	}
	resize := func(pages int) { check(os.WriteFile(pool, []byte(strconv.Itoa(pages)), 0)) }

	turn, err := os.Open(pool)
	check(err)
	t.Cleanup(func() { _ = turn.Close() })
	check(unix.Flock(int(turn.Fd()), unix.LOCK_EX))
	before := size()
	t.Cleanup(func() { resize(before) })
	for range 10 { // each time the kernel makes more room
		if resize(before + n); size() >= before+n {
			return
		}
	}
	t.Fatalf("the kernel finds no room for %d huge pages: echo 3 > /proc/sys/vm/drop_caches", n)
}
