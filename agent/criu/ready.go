package criu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/bounded"
)

// inventory is the image that CRIU reads first (cr_restore_tasks in criu/cr-restore.c). It is much smaller than
// PIPE_BUF.
const inventory = "inventory.img"

// Ready is a restore whose monitor, runtime and CRIU are started before the checkpoint exists, so that their startup is
// done when it arrives.
//
// The descriptors file is the last thing that the runtime reads before it starts CRIU (linuxContainer.Restore in
// libcontainer), and the inventory is the first thing that CRIU reads. Each is replaced by a FIFO whose write end only
// this process holds. If this process dies, the reader gets nothing and exits.
type Ready struct {
	restore *Restore
	answer  int  // write end of the FIFO that is being read
	begun   bool // the reader is CRIU, not the runtime
}

// ReadyRestore starts as much of a restore as is possible while Images is empty, and returns when the runtime waits for
// the descriptors file. o.LeaveIPC is ignored; Start sets it. Next call Begin and then Start, or Cancel in place of
// either.
func ReadyRestore(ctx context.Context, o RestoreOptions) (*Ready, error) {
	y := &Ready{restore: newRestore(o), answer: -1}
	if err := y.wait(ctx, FirstImage, func() error { return y.restore.launch(ctx) }); err != nil {
		return nil, errors.Join(fmt.Errorf("preparing the restore: %w", err), y.Cancel(context.WithoutCancel(ctx)))
	}
	return y, nil
}

// Begin lets the runtime start CRIU, and returns when CRIU waits for its inventory. Only the descriptors file must
// exist. The inventory must not arrive before Begin has returned.
func (y *Ready) Begin(ctx context.Context) error {
	if err := y.wait(ctx, inventory, func() error { return y.feed(FirstImage) }); err != nil {
		return fmt.Errorf("starting CRIU: %w", err)
	}
	y.begun = true
	return nil
}

// wait puts a FIFO in place of a file, starts its reader, and waits until that reads.
func (y *Ready) wait(ctx context.Context, file string, start func() error) error {
	fifo := filepath.Join(y.restore.options.Images, file)
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		return fmt.Errorf("creating %s: %w", fifo, err)
	}
	err := start()
	if err == nil {
		y.answer, err = y.restore.awaitReader(ctx, fifo)
	}
	return errors.Join(err, os.Remove(fifo)) // the checkpoint has a file of that name
}

// awaitReader waits until the FIFO has a reader, and opens its write end.
func (r *Restore) awaitReader(ctx context.Context, fifo string) (int, error) {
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
		case !errors.Is(err, unix.ENXIO) && !errors.Is(err, unix.EINTR): // ENXIO: no reader yet
			return -1, fmt.Errorf("opening %s: %w", fifo, err)
		case ended:
			return -1, errors.New(r.reason())
		case ctx.Err() != nil:
			return -1, ctx.Err()
		}
		_, _ = unix.Poll(nil, 1)
	}
}

// Waits reports whether CRIU is waiting for the checkpoint. It may have been killed, or never started.
func (y *Ready) Waits() bool {
	if !y.begun {
		return false
	}
	return !readable(y.answer) // a write end has only one event: that the read end has been closed (pipe(7))
}

// Start starts the restore once all images are there, and does not wait for it. leaveIPC is as in RestoreOptions.
func (y *Ready) Start(ctx context.Context, leaveIPC bool) (*Restore, error) {
	y.restore.options.LeaveIPC = leaveIPC
	err := y.restore.adapt()
	if err == nil {
		err = y.feed(inventory)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting the restore: %w", err), y.Cancel(context.WithoutCancel(ctx)))
	}
	return y.restore, nil
}

// feed writes a file's content to the waiting reader.
func (y *Ready) feed(file string) error {
	content, err := bounded.ReadFile(filepath.Join(y.restore.options.Images, file), maxImageSize)
	if err != nil {
		return err
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); { // a write of less than PIPE_BUF bytes is atomic
		_, err = unix.Write(y.answer, content)
	}
	y.hangUp()
	if err != nil {
		return fmt.Errorf("passing %s to the restore: %w", file, err)
	}
	return nil
}

func (y *Ready) hangUp() {
	if y.answer >= 0 {
		unix.Close(y.answer)
	}
	y.answer = -1
}

// Cancel stops the restore. It is idempotent.
func (y *Ready) Cancel(ctx context.Context) error {
	var err error
	if y.restore.options.KeepCgroup && !exists(y.restore.path(gateRestored)) {
		err = y.restore.killMonitor() // before it sees the restore fail
	}
	y.hangUp()
	return errors.Join(err, y.restore.Cancel(ctx))
}
