// Package slowsync makes a running process wait in each call that syncs a disk.
package slowsync

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"
)

// Host runs programs beside the process.
type Host interface {
	Exec(ctx context.Context, site string, argv ...string) *exec.Cmd
}

const calls = "fsync,fdatasync,syncfs,sync,sync_file_range,msync"

// Start delays the syncs of all threads of a process, but not those of the programs that it starts. pid is as the site counts. stop
// returns a line for each sync.
func Start(ctx context.Context, host Host, site, pid string, delay time.Duration) (stop func() (string, error), err error) {
	cmd := host.Exec(ctx, site, "sh", "-c", `echo $$; exec "$@" 2>&1`, "-", "strace", "--follow-forks", "--detach-on=execve", "--decode-fds=path",
		"--signal=none", "--trace="+calls, fmt.Sprintf("--inject=%s:delay_enter=%dms", calls, delay.Milliseconds()), "--attach="+pid)
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	out := bufio.NewReader(pipe)
	tracer, _ := out.ReadString('\n')
	if first, _ := out.ReadString('\n'); !strings.Contains(first, "attached") {
		return nil, errors.Join(errors.New("starting strace: "+first), cmd.Wait())
	}
	rest := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(out)
		rest <- text
	}()
	return func() (string, error) {
		if err := host.Exec(ctx, site, "sh", "-c", "kill "+tracer).Run(); err != nil {
			return "", err
		}
		text := <-rest
		_ = cmd.Wait() // it ends by that signal
		return string(text), nil
	}, nil
}
