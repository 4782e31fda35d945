// Command compat fails when the source tree breaks the public surface of a release: exported Go names, commands and
// flags, JSON output, exit codes, configuration fields, the control API, custom resources, chart values, annotations,
// metrics and drill scenarios. Additions pass.
//
// A baseline is a directory of text files that describes one release, so the check needs no Git history.
// See docs/develop/compatibility.md.
//
//	compat BASELINE...               check the tree in the current directory
//	compat -write -tree DIR BASELINE describe the tree in DIR
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"
)

func main() {
	dir := flag.String("tree", ".", "`directory` of the source tree")
	write := flag.Bool("write", false, "write the baseline instead of checking against it")
	flag.Parse()
	if flag.NArg() == 0 || *write && flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: compat [-tree DIR] BASELINE...\n       compat [-tree DIR] -write BASELINE")
		os.Exit(2)
	}
	if err := run(*dir, *write, flag.Args(), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func run(dir string, write bool, baselines []string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	s, err := describe(ctx, dir)
	if err != nil {
		return err
	}
	if write {
		return s.write(baselines[0])
	}
	broken := false
	for _, baseline := range baselines {
		problems, err := s.check(baseline)
		if err != nil {
			return fmt.Errorf("reading the baseline %s: %w", baseline, err)
		}
		for _, p := range problems {
			fmt.Fprintln(out, p)
		}
		fmt.Fprintf(out, "compat: %d incompatible changes since %s\n", len(problems), baseline)
		broken = broken || len(problems) > 0
	}
	if broken {
		return errors.New("users of a release rely on what is listed above; restore it, and add the new form beside it (docs/develop/compatibility.md)")
	}
	return nil
}
