package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/lab"
)

// cleanUpTimeout is how long an interrupted command has to remove what it made.
const cleanUpTimeout = time.Minute

// execute runs a command, and passes each line of its output to handle.
// When ctx ends, the command and its children are interrupted.
func execute(ctx context.Context, argv, env []string, handle func(line string)) error {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	// Without MAKEFLAGS, the variables of the user's make, such as ARGS, don't override those of other targets.
	cmd.Env = slices.Concat(os.Environ(), []string{"MAKEFLAGS=--no-print-directory", "ARGS="}, env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = cleanUpTimeout
	reader, writer := io.Pipe()
	cmd.Stdout, cmd.Stderr = writer, writer
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewReader(reader); ; {
			line, err := lines.ReadString('\n')
			if line != "" {
				handle(line)
			}
			if err != nil {
				return
			}
		}
	})
	defer reading.Wait()
	defer writer.Close()
	err := cmd.Run()
	if ctx.Err() != nil && cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // usually none is left
	}
	return err
}

// removeAbandonedLabs cleans up after tests that crashed or were interrupted. A lab outlives the process that started it.
func removeAbandonedLabs(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	labs, err := lab.List(ctx)
	for _, l := range labs {
		if testlab.Abandoned(l.Name) {
			err = errors.Join(err, lab.Down(ctx, l.Name))
		}
	}
	return err
}
