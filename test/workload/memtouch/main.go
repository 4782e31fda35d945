// Command memtouch fills memory with noise and overwrites its pages at a rate and in a pattern, without end. To whoever
// connects to its address it answers lines:
//
//	ping      "pong N", N grows by one with each
//	rate R    "ok"; from then on R pages a second are overwritten
//	touch     "ok"; one page has been overwritten
//	verify    "CHECKED WRONG", pages; every page is compared with what was written to it last. Of files, size, owner, mode and
//	          time must be as they were then too
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"time"
)

func main() {
	size := flag.Int64("memory", 64<<20, "bytes to fill")
	rate := flag.Float64("rate", 0, "pages to overwrite a second")
	how := flag.String("pattern", "uniform", "which: uniform; sparse, only every sixteenth; hot, nine in ten of them a tenth of the memory; sequential")
	kind := flag.String("in", private, "what to fill: private memory, locked or huge; memory that could be shared: anonymous, anonymous-huge, memfd, sysv; or the path of a file to make and map")
	files := flag.Int("files", 0, "put the pages into so many files in the directory that -in names, which are written, not mapped")
	threads := flag.Int("threads", 1, "that overwrite")
	tick := flag.Duration("tick", 0, "how often a thread wakes to overwrite; by default a millisecond for each thread, and one more")
	listen := flag.String("listen", ":7001", "address to answer at")
	seed := flag.Uint64("seed", 1, "of the data")
	flag.Parse()
	*tick = cmp.Or(*tick, time.Duration(*threads+1)*time.Millisecond)
	fmt.Fprintln(os.Stderr, "memtouch:", run(*listen, *kind, *size, *files, *threads, *seed, *rate, *tick, *how))
	os.Exit(1)
}

// run ends only if it can't go on. It listens once the memory is filled.
func run(listen, kind string, size int64, files, threads int, seed uint64, rate float64, tick time.Duration, how string) error {
	m, err := fill(kind, size, files, seed)
	if err != nil {
		return err
	}
	if m.next, err = pattern(how, len(m.generations)); err != nil {
		return err
	}
	m.setRate(rate)
	for range threads {
		go m.overwrite(threads, tick)
	}
	var config net.ListenConfig
	config.SetMultipathTCP(false) // CRIU can't dump such sockets
	l, err := config.Listen(context.Background(), "tcp", listen)
	if err != nil {
		return err
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go m.answer(conn)
	}
}
