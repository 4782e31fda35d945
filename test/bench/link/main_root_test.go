//go:build root

package link

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/drover-mesh/drover/test/wan"
)

// TestMain runs the tests in a network namespace of their own. With -wan it runs the benchmark instead, which spares the build of
// drover while the transport is tuned.
func TestMain(m *testing.M) {
	o := Options{Log: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	link := flag.String("wan", "", "measure this link instead of testing")
	flag.DurationVar(&o.Duration, "duration", 20*time.Second, "of each transfer")
	flag.Uint64Var(&o.Seed, "seed", 1, "of the link")
	flag.BoolVar(&o.BlockTCP, "block-tcp", false, "drop packets to drover's TCP port")
	flag.StringVar(&o.Compete, "compete", "", "congestion control of a competing flow")
	_ = flag.Set("test.parallel", "8") // the tests mostly wait for the link
	flag.Parse()
	var err error
	switch {
	case !Isolated():
		err = Isolate(context.Background()).Run()
	case *link != "":
		err = printRun(*link, o)
	default:
		m.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func printRun(link string, o Options) (err error) {
	if o.Conditions, err = wan.ParseConditions(link); err != nil {
		return err
	}
	r, err := Run(context.Background(), o)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}
