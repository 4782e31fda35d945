package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// Containers serves the API for logs, exec and file copies.
type Containers struct {
	Runtime  *pod.Runtime
	Owner    *ownership.Owner
	Proposer *cluster.Proposer
	Reader   *cluster.Reader
	// Wake returns when a pod runs, and keeps it awake until release is called.
	Wake func(ctx context.Context, p state.Pod, why string) (release func(), err error)
}

// container finds a pod of this node and one of its containers. An empty name selects the first regular container.
func (h *Containers) container(ctx context.Context, what, name, container string) (state.Pod, string, error) {
	p, err := h.Reader.HostPod(ctx, name, what, "use kubectl")
	if err != nil {
		return p, "", err
	}
	var names []string
	for _, c := range p.Containers {
		if c.Name == container || container == "" && !c.Init {
			return p, c.Name, nil
		}
		names = append(names, c.Name)
	}
	return p, "", api.Errorf(api.NotFound, what, "pod %s has no container %s", name, container).
		WithCure("it has " + strings.Join(names, ", ") + ": choose one with --container")
}

// PodLogs implements [api.Pods].
func (h *Containers) PodLogs(ctx context.Context, name string, o api.LogOptions, w api.LogWriter) error {
	p, container, err := h.container(ctx, "reading the log of pod "+name, name, o.Container)
	if err != nil {
		return err
	}
	options := pod.LogOptions{Follow: o.Follow, Since: o.Since, Tail: o.Tail, Timestamps: o.Timestamps, Previous: o.Previous}
	err = h.Runtime.Logs(ctx, p.UID, container, options, w.Lines)
	if errors.Is(err, pod.ErrNoPreviousRun) {
		return api.Errorf(api.NotFound, "reading the log of pod "+name, "%w of container %s", err, container).WithCure("leave out --previous")
	}
	return err
}

// Exec implements [api.Containers].
func (h *Containers) Exec(ctx context.Context, e api.Exec) (int, error) {
	what := fmt.Sprintf("running %s in pod %s", e.Command[0], e.Pod)
	p, container, err := h.container(ctx, what, e.Pod, e.Container)
	if err != nil {
		return 0, err
	}
	release, err := h.Wake(ctx, p, "drover pod exec")
	if err != nil {
		return 0, err
	}
	defer release()
	h.Owner.AwaitUnlocked(p.UID, time.Now())
	// CRIU can't dump a process that was started by exec, so none may start once a move has begun.
	if p.Migration != "" || h.Owner.Busy(p.UID) {
		return 0, api.Errorf(api.FailedPrecondition, what, "it is being started, moved or removed").WithCure("try again when that has ended")
	}
	x := pod.Exec{Command: e.Command, TTY: e.TTY, Stdin: e.Stdin, Stdout: e.Stdout, Stderr: e.Stderr}
	if e.Sizes != nil {
		sizes := make(chan pod.Size)
		x.Sizes = sizes
		var stop context.CancelFunc
		ctx, stop = context.WithCancel(ctx)
		defer stop()
		go func() {
			for {
				select {
				case s := <-e.Sizes:
					select {
					case sizes <- pod.Size{Rows: s.Rows, Columns: s.Columns}:
					case <-ctx.Done():
						return
					}
				case <-ctx.Done():
					return
				}
			}
		}()
	}
	return h.execLimited(ctx, what, p, container, x)
}

// CopyFrom implements [api.Containers].
func (h *Containers) CopyFrom(ctx context.Context, at api.Path, tar io.Writer) error {
	what := fmt.Sprintf("copying %s from pod %s", at.Path, at.Pod)
	p, container, err := h.container(ctx, what, at.Pod, at.Container)
	if err != nil {
		return err
	}
	release, err := h.Wake(ctx, p, "drover pod cp")
	if err != nil {
		return err
	}
	defer release()
	return copyError(what, h.Runtime.CopyFrom(ctx, p.UID, container, at.Path, tar))
}

// CopyTo implements [api.Containers].
func (h *Containers) CopyTo(ctx context.Context, at api.Path, tar io.Reader) error {
	what := fmt.Sprintf("copying into %s of pod %s", at.Path, at.Pod)
	p, container, err := h.container(ctx, what, at.Pod, at.Container)
	if err != nil {
		return err
	}
	release, err := h.Wake(ctx, p, "drover pod cp")
	if err != nil {
		return err
	}
	defer release()
	if err := copyError(what, h.Runtime.CopyTo(ctx, p.UID, container, at.Path, tar)); err != nil {
		return err
	}
	if err := h.Proposer.Sync(ctx, what); err != nil {
		return err
	}
	if now, ours := h.Owner.Owns(p); !ours || now.Epoch != p.Epoch { // its files may have been sent before the copy ended
		return api.Errorf(api.Unavailable, what, "the pod moved during the copy, and may lack some of the files").WithCure("copy it again")
	}
	return nil
}

func copyError(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrNotExist):
		return api.Errorf(api.NotFound, what, "%w", err)
	case errors.Is(err, pod.ErrNotRunning), errors.Is(err, unix.ENOTDIR):
		return api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	return err
}
