//go:build root

package fill

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/isolation"
)

// The test binary also acts as the pager and as the restored process.
func TestMain(m *testing.M) {
	if err := unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0); err != nil { // required for a lazy restore; see agent/criu/hugepages.go
		panic(err)
	}
	isolation.Main(m, "pager", func(role string) int {
		var err error
		switch role {
		case "pager":
			err = runPager()
		case "guest":
			err = runGuest(os.Args[1], os.Args[2])
		default:
			err = runVictim(os.Args[1], os.Args[2])
		}
		if err != nil {
			fmt.Println(err)
			return 1
		}
		return 0
	})
}

// runPager is `drover pager`.
func runPager() error {
	opts := Options{Version: "test"}
	flags := flag.NewFlagSet("pager", flag.ContinueOnError)
	flags.StringVar(&opts.Dir, "dir", "", "")
	flags.IntVar(&opts.Ahead, "ahead", 0, "")
	flags.IntVar(&opts.State, "state", -1, "")
	flags.Func("container", "", func(s string) error {
		c, err := ParseContainer(s)
		opts.Containers = append(opts.Containers, c)
		return err
	})
	wait := flags.Bool("wait", false, "")
	if err := flags.Parse(os.Args[1:]); err != nil {
		return err
	}
	if *wait {
		var err error
		if opts.Containers, err = Await(os.Stdin); err != nil || len(opts.Containers) == 0 {
			return err
		}
		opts.Args = []string{os.Args[0], "--dir", opts.Dir}
		for _, c := range opts.Containers {
			opts.Args = append(opts.Args, "--container", c.String())
		}
	}
	return Run(opts)
}
