package migrate

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
)

// Ledger is the mesh's committed state.
type Ledger interface {
	// Propose commits c and returns its result. An error means that the outcome is unknown: the command may still be
	// applied later. Commands are idempotent, so it may be proposed again.
	Propose(ctx context.Context, c state.Command) (state.Result, error)
	// View returns the state as this node last saw it.
	View() state.View
	// Watch signals that View may have changed, until ctx ends.
	Watch(ctx context.Context) <-chan struct{}
}

// Source is the host that the pod leaves.
type Source interface {
	// Facts returns what the pod needs of its next host, or refusals if it can't leave this one.
	Facts(ctx context.Context, pod state.Pod) (Facts, error)
	// Layer writes the blob of a read-only layer.
	Layer(ctx context.Context, d state.Digest, w io.Writer) error
	// Upper opens the pod's writable layer, to be sent in generations.
	Upper(p Plan) (Upper, error)
	// Memory opens the pod's memory, to be sent as pages on the stream from Target.SendPages.
	Memory(ctx context.Context, p Plan, pages io.Writer) (Memory, error)
	// Image writes a checkpoint image unchanged.
	Image(ctx context.Context, i Image, w io.Writer) (File, error)
	// Cutover prepares to redirect the pod's packets to the target.
	Cutover(ctx context.Context, pod state.Pod, target string) (Cutover, error)
	// Dump starts CRIU and returns when it is about to touch the pod, which still runs.
	Dump(ctx context.Context, p Plan) (Dump, error)
	// Freeze stops the pod with the cgroup freezer and returns when all of it is frozen.
	Freeze(ctx context.Context, pod state.Pod) error
	// Thaw resumes the pod here, unchanged: CRIU is gone, egress is open, the route points here, and nothing slows the
	// pod down. The pod may never have been frozen. Thaw is idempotent and needs no state from before a restart of the
	// agent.
	Thaw(ctx context.Context, p Plan) error
	// Revive is like Thaw, for a copy whose peers have moved on: the target was lost after it took the pod over. All
	// TCP connections are closed before the pod runs or sends a packet. Revive is idempotent.
	Revive(ctx context.Context, p Plan) error
	// Retire destroys the frozen copy without letting it send a packet. It is idempotent.
	Retire(ctx context.Context, p Plan) error
}

// Upper sends a pod's writable layer in generations.
type Upper interface {
	// Known reads the list of what the target already has. Call it before the first Pack.
	Known(r io.Reader) error
	// Pack writes the changes since the last Pack, while the pod runs. lift is [Memory.Lift], or nil if the pod can't
	// have been throttled.
	Pack(ctx context.Context, w io.Writer, lift func() (again func())) error
	// PackLast is like Pack, while the pod is frozen. It may start during the dump, in which CRIU can create links to
	// files; dumped is closed when the dump is over.
	PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error
	// Close stops watching the files.
	Close() error
}

// Memory sends a pod's memory to the target. Until Close, it may have dirty-page tracking installed in the pod.
type Memory interface {
	// Round sends the pages written since the previous round, or all pages the first time. It returns when the link has
	// accepted them.
	Round(ctx context.Context) (converge.Round, error)
	// Watch has the kernel track dirty pages from the next round on, so that a round need not read all memory. It costs
	// the pod page faults.
	Watch()
	// Throttle limits the pod to that many cores. 0 removes the limit.
	Throttle(cores float64) error
	// Ease suspends the throttle while the move waits for the link, when throttling would be useless. It is idempotent,
	// and may be called concurrently with the other methods.
	Ease(waits bool)
	// Lift removes the throttle until again is called. A pod that has used up its CPU quota can't even reach the frozen
	// state.
	Lift() (again func())
	// Final sends the remaining memory of the frozen pod, and removes the throttle. It calls scanned as soon as it has
	// scanned the processes' private memory. Before that, CRIU may seize them but must not change that memory.
	Final(ctx context.Context, scanned func()) (Sum, error)
	// Absent is like Final, but lists the remaining pages without their content, and returns their number. The target
	// fetches them once the pod runs there, so the frozen copy is needed until then.
	Absent(ctx context.Context, scanned func()) (s Sum, left int64, err error)
	// Image writes the part of a checkpoint image that was not sent as pages. It may run concurrently with Final.
	Image(ctx context.Context, i Image, w io.Writer) (File, error)
	// Close removes all tracking from the pod. It is idempotent.
	Close() error
}

// MemoryReporter is a [Memory] that can tell how far it has got. Progress must not block, and may be called at any time.
type MemoryReporter interface {
	Progress() MemoryProgress
}

// Cutover redirects one pod's packets at its source. From Divert on, each method takes well under a millisecond.
type Cutover interface {
	// FinishHandshakes makes new connections wait for the pod to resume, wherever that is, and gives those being opened
	// a moment to be accepted.
	FinishHandshakes(ctx context.Context) error
	Divert() error                   // sends packets for the pod to the target, which buffers them
	Drain(ctx context.Context) error // waits briefly until the pod's sockets hold nothing unread or unsent
	ShutEgress() error               // blocks all packets from the pod
}

// Dump is a CRIU dump that has not touched the pod yet.
type Dump interface {
	// Run dumps the frozen pod and leaves it frozen. It calls onLock when the tasks are seized but no socket is dumped
	// yet, and onDumped when the images are complete.
	Run(ctx context.Context, onLock, onDumped func() error) error
	// Images yields each image file as soon as it is complete. The channel is closed when the dump has ended.
	Images() <-chan Image
	// Cancel stops the dump at any stage, and waits until CRIU has exited and Run has returned.
	Cancel() error
}

// Image is a file of a checkpoint. Name identifies it at both ends: a base name, optionally below one directory.
type Image struct{ Name, Path string }

// Target is the source's client for the node that the pod moves to. If the link breaks, the calls between Prepare and
// Hurry wait a limited time for it to come back, and continue where they were.
type Target interface {
	Preflight(ctx context.Context, p Plan, f Facts) (Offer, error)
	Prepare(ctx context.Context, p Plan) error
	// Warm ramps up the path's congestion window, so that the final transfer has full speed from its first byte.
	Warm(ctx context.Context) error
	SendLayer(ctx context.Context, p Plan, d state.Digest, write func(io.Writer) error) error
	// Files passes the target's list of the pod's files that it already has to read, which must consume all of it.
	Files(ctx context.Context, p Plan, read func(io.Reader) error) error
	// SendUpper sends a generation of the pod's files. after is the number of generations that the target must apply
	// first. The caller must call applied, which waits until the target has applied this one.
	SendUpper(ctx context.Context, p Plan, after int, write func(io.Writer) error) (applied func() error, err error)
	// SendPages opens the stream for the pod's memory, which lasts as long as ctx. If the target stops accepting pages,
	// a write fails with its error. Close signals that everything was written.
	SendPages(ctx context.Context, p Plan) (io.WriteCloser, error)
	// SendImages opens the stream of checkpoint images.
	SendImages(ctx context.Context, p Plan) (ImageWriter, error)
	// Ready waits until the target has started CRIU from the first images, or has run out of time for that. It fails
	// only if the target is gone or ctx ends.
	Ready(ctx context.Context, p Plan) error
	// Restore tells the target what to wait for. The target then continues by itself.
	Restore(ctx context.Context, p Plan, m Manifest) (Milestones, error)
	// Hurry waits until the target is reachable. From then on a broken link fails the calls at once, because the pod is
	// about to be frozen.
	Hurry(ctx context.Context) error
	// Away returns how long calls have been waiting for the link, or 0 if none is.
	Away() time.Duration
	// RTT returns the smoothed round-trip time to the target.
	RTT() time.Duration
	// Sent returns the number of bytes that this node has put on the wire to the target, for all moves.
	Sent() int64
}

// ImageWriter sends checkpoint images, one after the other.
type ImageWriter interface {
	// Send sends the output of write under that name.
	Send(ctx context.Context, name string, write func(io.Writer) (File, error)) (File, error)
	Close() error
}

// Milestones yields the milestones that the target reaches.
type Milestones interface {
	Next() (Milestone, error)
	Close() error
}

// Destination is the host that the pod moves to.
type Destination interface {
	// Check compares what the pod needs with what this host has.
	Check(ctx context.Context, p Plan, f Facts) (Offer, error)
	// Prepare creates the pod's network namespace, starts buffering its packets, and makes space for its data.
	Prepare(ctx context.Context, p Plan) error
	ImportLayer(ctx context.Context, p Plan, d state.Digest, r io.Reader) error
	// Files returns a function that lists the pod's files which this host already has, for Upper.Known.
	Files(ctx context.Context, p Plan) (write func(io.Writer) error, err error)
	ApplyUpper(ctx context.Context, p Plan, r io.Reader) error
	// Pages receives the pod's memory, up to its Sum.
	Pages(ctx context.Context, p Plan, r io.Reader) error
	// Seal finishes receiving pages. It fails unless the received pages match s.
	Seal(ctx context.Context, p Plan, s Sum) error
	// Image receives a checkpoint image; see the type Image for its name. If pages were sent, r omits them.
	Image(ctx context.Context, p Plan, name string, r io.Reader) (File, error)
	// Ready waits briefly until everything that can be started before the freeze is waiting for its images.
	Ready(ctx context.Context, p Plan)
	// Restore starts CRIU on the received data.
	Restore(ctx context.Context, p Plan) (Restore, error)
	// Release delivers the buffered packets to the running pod, and makes this node responsible for it. It returns
	// ErrBereft if memory that the pod still lacks can no longer be supplied.
	Release(ctx context.Context, p Plan) error
	// Paging waits, without a time limit, until the running pod has all its memory. It returns ErrBereft if that will
	// never happen. It is idempotent.
	Paging(ctx context.Context, p Plan) error
	// Fail permanently stops the pod, which may be running, and records why for the user. The pod is not restarted
	// automatically. Fail is idempotent.
	Fail(ctx context.Context, p Plan, why string) error
	// Cancel kills what this agent or an earlier one has restored, without letting it send a packet. If the pod may
	// have run, Cancel leaves it alone and returns ErrRan; this is how an agent learns the outcome of an interrupted
	// Resume. After nil, the pod has not run and never will. Cancel is idempotent.
	Cancel(ctx context.Context, p Plan) error
	// Discard removes all received data, without letting the pod send a packet. It is idempotent.
	Discard(ctx context.Context, p Plan) error
	// Destroy removes the pod even if it has run, because another node owns it. The pod sends no packet. Destroy is
	// idempotent.
	Destroy(ctx context.Context, p Plan) error
	// Forget removes what only the move needed: the images.
	Forget(ctx context.Context, p Plan) error
}

// Restore is a pod that CRIU is restoring, up to its post-restore hook.
type Restore interface {
	Wait(ctx context.Context) error   // waits until everything is restored and ready to resume
	Resume(ctx context.Context) error // returns when the pod runs; after an error it is unknown whether it does
}

// ErrBereft means that memory which the pod needs is permanently lost.
var ErrBereft = errors.New("memory that the pod still lacked is lost")

// ErrRan means that a restored pod is running, or has run.
var ErrRan = errors.New("the restored pod has run")
