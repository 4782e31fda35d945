//go:build root

package criu

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) {
	if err := unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0); err != nil { // inherited by all children; see HugePagesForAll
		panic(err)
	}
	isolation.Main(m, "criu", func(role string) int {
		if role == "pod" {
			return servePod()
		}
		return doomedAgent()
	})
}
