package criu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// inventory is the image that CRIU reads first (criu/cr-restore.c, cr_restore_tasks). It is much smaller than PIPE_BUF.
const inventory = "inventory.img"

// Ready is a restore whose monitor, runtime and CRIU are started before there is a checkpoint. What they do first they have done when
// it comes.
//
// The last that the runtime reads before it starts CRIU is the file of descriptors (libcontainer, linuxContainer.Restore), the first
// that CRIU reads is its inventory. In the place of either there is a FIFO of which this process alone has the other end: if that dies,
// they have read nothing, and end.
type Ready struct {
	restore *Restore
	answer  int  // descriptor of the FIFO from which is read
	begun   bool // it is CRIU that reads
}

// ReadyRestore starts what of a restore can be started while Images is empty, and returns when the runtime waits for the file of
// descriptors. Of o, LeaveIPC is left to Start. Begin and Start come next; instead of either, Cancel.
func ReadyRestore(ctx context.Context, o RestoreOptions) (*Ready, error) {
	y := &Ready{restore: newRestore(o), answer: -1}
	if err := y.wait(ctx, FirstImage, func() error { return y.restore.launch(ctx) }); err != nil {
		return nil, errors.Join(fmt.Errorf("readying the restore: %w", err), y.Cancel(context.WithoutCancel(ctx)))
	}
	return y, nil
}

// Begin has the runtime start CRIU, and returns when that waits for its inventory. Of the images only the file of descriptors has to be
// there, and the inventory may not come before Begin has returned.
func (y *Ready) Begin(ctx context.Context) error {
	if err := y.wait(ctx, inventory, func() error { return y.tell(FirstImage) }); err != nil {
		return fmt.Errorf("starting CRIU: %w", err)
	}
	y.begun = true
	return nil
}

// wait puts a FIFO in the place of a file, has those started who read it, and waits until they do.
func (y *Ready) wait(ctx context.Context, file string, start func() error) error {
	fifo := filepath.Join(y.restore.options.Images, file)
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		return fmt.Errorf("making %s: %w", fifo, err)
	}
	err := start()
	if err == nil {
		y.answer, err = y.restore.asked(ctx, fifo)
	}
	return errors.Join(err, os.Remove(fifo)) // the checkpoint brings a file of that name
}

// asked waits until somebody reads from the FIFO, and opens it for the answer.
func (r *Restore) asked(ctx context.Context, fifo string) (int, error) {
	monitor, err := r.openMonitor()
	if err != nil {
		return -1, err
	}
	if monitor >= 0 {
		defer unix.Close(monitor)
	}
	for {
		ended := monitor < 0 || readable(monitor)
		fd, err := unix.Open(fifo, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		switch {
		case err == nil:
			return fd, nil
		case !errors.Is(err, unix.ENXIO) && !errors.Is(err, unix.EINTR): // ENXIO: nobody reads
			return -1, fmt.Errorf("opening %s: %w", fifo, err)
		case ended:
			return -1, errors.New(r.reason())
		case ctx.Err() != nil:
			return -1, ctx.Err()
		}
		_, _ = unix.Poll(nil, 1)
	}
}

// Waits says whether CRIU waits for the checkpoint: it may have been killed, or never started.
func (y *Ready) Waits() bool {
	if !y.begun {
		return false
	}
	state := []unix.PollFd{{Fd: int32(y.answer)}}
	_, err := unix.Poll(state, 0)
	return err == nil && state[0].Revents&unix.POLLERR == 0 // pipe(7): the read end has been closed
}

// Start begins the restore, whose images are all there, and returns while it goes on. leaveIPC is as in RestoreOptions.
func (y *Ready) Start(ctx context.Context, leaveIPC bool) (*Restore, error) {
	y.restore.options.LeaveIPC = leaveIPC
	err := y.restore.adapt()
	if err == nil {
		err = y.tell(inventory)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting the restore: %w", err), y.Cancel(context.WithoutCancel(ctx)))
	}
	return y.restore, nil
}

// tell answers by that file what was asked for.
func (y *Ready) tell(file string) error {
	content, err := os.ReadFile(filepath.Join(y.restore.options.Images, file))
	if err != nil {
		return err
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); { // fewer than PIPE_BUF bytes are written at once or not at all
		_, err = unix.Write(y.answer, content)
	}
	y.hangUp()
	if err != nil {
		return fmt.Errorf("answering by %s: %w", file, err)
	}
	return nil
}

func (y *Ready) hangUp() {
	if y.answer >= 0 {
		unix.Close(y.answer)
	}
	y.answer = -1
}

// Cancel ends it. Done again it does nothing.
func (y *Ready) Cancel(ctx context.Context) error {
	y.hangUp()
	return y.restore.Cancel(ctx)
}
