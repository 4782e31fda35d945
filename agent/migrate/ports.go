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
	// Propose commits c and returns what became of it. An error means that the outcome is unknown: the
	// command may still be applied later. Commands are idempotent, so it may be proposed again.
	Propose(ctx context.Context, c state.Command) (state.Result, error)
	// View is the state as far as this node has heard.
	View() state.View
	// Watch signals that View may have changed, and falls silent with ctx.
	Watch(ctx context.Context) <-chan struct{}
}

// Source is the host that the pod leaves.
type Source interface {
	// Facts says what the pod needs of its next host, or refuses because it can't leave this one.
	Facts(ctx context.Context, pod state.Pod) (Facts, error)
	// Layer writes the blob of a read-only layer.
	Layer(ctx context.Context, d state.Digest, w io.Writer) error
	// Upper packs the pod's writable layer: each call writes what changed since the one before.
	Upper(p Plan) (Upper, error)
	// Memory opens the pod's memory for being sent as pages, which is what Target.SendPages takes.
	Memory(ctx context.Context, p Plan, pages io.Writer) (Memory, error)
	// Image writes a checkpoint image as it is.
	Image(ctx context.Context, i Image, w io.Writer) (File, error)
	// Cutover readies the switch of the pod's packets to the target.
	Cutover(ctx context.Context, pod state.Pod, target string) (Cutover, error)
	// Dump starts CRIU and returns when it is about to touch the pod, which still runs.
	Dump(ctx context.Context, p Plan) (Dump, error)
	// Freeze stops the pod by the cgroup freezer and returns when all of it stands.
	Freeze(ctx context.Context, pod state.Pod) error
	// Thaw lets the pod go on here as if nothing had been: CRIU gone, egress open, route here, nothing that slows it down,
	// running. It may never have been frozen. It is idempotent and needs nothing from before a restart of the agent.
	Thaw(ctx context.Context, p Plan) error
	// Revive is Thaw of a copy that its peers have gone on without: the target was lost after it had taken the pod over. All
	// its TCP connections are ended before it runs, and before a packet of it leaves. Idempotent.
	Revive(ctx context.Context, p Plan) error
	// Retire destroys the frozen copy, without a packet of it reaching anyone. Idempotent.
	Retire(ctx context.Context, p Plan) error
}

// Upper ships a pod's writable layer in generations.
type Upper interface {
	// Known reads what the target has already. It comes before the first Pack.
	Known(r io.Reader) error
	// Pack writes what changed since the last Pack, while the pod runs. lift is [Memory.Lift]; nil if nothing can have throttled the pod.
	Pack(ctx context.Context, w io.Writer, lift func() (again func())) error
	// PackLast does that under the freeze. It may begin while CRIU dumps the pod, which can give files names: dumped is closed when that is over.
	PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error
	// Close ends what watches the files.
	Close() error
}

// Memory is a pod's memory on its way to the target. Until Close something of it may be in the pod, and watch it.
type Memory interface {
	// Round sends what has been written since the round before, the first time everything, and returns when the link has taken it.
	Round(ctx context.Context) (converge.Round, error)
	// Watch has the kernel note what the pod writes from the next round on, instead of reading all of it in each. It costs the pod
	// page faults.
	Watch()
	// Throttle gives the pod the time of so many cores from now on, 0 being all that it had.
	Throttle(cores float64) error
	// Ease lets a throttled pod go as long as its move waits for the link: it would be slowed in vain. Twice is once; it may be called beside the others.
	Ease(waits bool)
	// Lift takes it off until again is called: a pod that has used up its time can't even come to stand still.
	Lift() (again func())
	// Final sends the rest of the pod, which is frozen, and lifts the throttle. looked is called as soon as its processes' own memory was looked
	// through: before, CRIU may seize them, but must not change it.
	Final(ctx context.Context, looked func()) (Sum, error)
	// Absent is Final that names the pages of the rest without their content, and says how many they are: the target asks for them
	// when the pod runs there. The frozen copy is needed until then.
	Absent(ctx context.Context, looked func()) (s Sum, left int64, err error)
	// Image writes a checkpoint image as what of it isn't among the pages that were sent. It may go on beside Final.
	Image(ctx context.Context, i Image, w io.Writer) (File, error)
	// Close leaves nothing in the pod. Idempotent.
	Close() error
}

// Cutover switches one pod's packets at its source. From Divert on each method takes well below a millisecond.
type Cutover interface {
	// FinishHandshakes has new connections wait for wherever the pod goes on, and gives those that are being opened a moment to be accepted.
	FinishHandshakes(ctx context.Context) error
	Divert() error                   // packets for the pod go to the target, which holds them
	Drain(ctx context.Context) error // waits, briefly, until the pod's sockets hold nothing unread or unsent
	ShutEgress() error               // nothing leaves the pod any more
}

// Dump is a CRIU dump that has not touched the pod yet.
type Dump interface {
	// Run dumps the frozen pod. onLock is called when its tasks are seized and no socket is read yet, onDumped
	// when all is in the images; the pod is left frozen.
	Run(ctx context.Context, onLock, onDumped func() error) error
	// Images yields each image file as soon as it is whole; closed when the dump has ended.
	Images() <-chan Image
	// Cancel ends the dump, whatever it is at, and waits until CRIU is gone and Run has returned.
	Cancel() error
}

// Image is a file of a checkpoint. Name says what it is, at both ends: a base name, or a directory's and a base name.
type Image struct{ Name, Path string }

// Target is the node that the pod goes to, as the departure calls it across the mesh. When the link to it breaks, the calls between
// Prepare and Hurry wait until it is back, within limits, and go on where they were.
type Target interface {
	Preflight(ctx context.Context, p Plan, f Facts) (Offer, error)
	Prepare(ctx context.Context, p Plan) error
	// Warm lets the path to the target find its speed, so that the final transfer has it from its first byte.
	Warm(ctx context.Context) error
	SendLayer(ctx context.Context, p Plan, d state.Digest, write func(io.Writer) error) error
	// Files has read read what the target has of the pod's files, to the end.
	Files(ctx context.Context, p Plan, read func(io.Reader) error) error
	// SendUpper sends a generation of the pod's files, which the target applies after so many others. applied, which must be called, waits until it has.
	SendUpper(ctx context.Context, p Plan, after int, write func(io.Writer) error) (applied func() error, err error)
	// SendPages opens the stream of the pod's memory, which lasts as long as ctx. A write fails by what the target says when it
	// takes no more. Close says that all was written.
	SendPages(ctx context.Context, p Plan) (io.WriteCloser, error)
	// SendImages opens the stream of checkpoint images.
	SendImages(ctx context.Context, p Plan) (ImageWriter, error)
	// Ready returns when the target has started what the first images let it, or has had its time for that. It fails only if the target is gone, or with ctx.
	Ready(ctx context.Context, p Plan) error
	// Restore tells the target what to wait for; then it goes on by itself.
	Restore(ctx context.Context, p Plan, m Manifest) (Milestones, error)
	// Hurry returns when the target is in reach, for which it waits as well. From then on all that breaks with the link fails: the
	// pod is about to stand still.
	Hurry(ctx context.Context) error
	// Away is for how long calls have been waiting for the link; 0 if none is.
	Away() time.Duration
	// RTT is the smoothed round trip to the target.
	RTT() time.Duration
	// Sent is the number of bytes that this node has put on the wire to the target, of any move.
	Sent() int64
}

// ImageWriter sends checkpoint images, one after the other.
type ImageWriter interface {
	// Send sends what write writes under that name.
	Send(ctx context.Context, name string, write func(io.Writer) (File, error)) (File, error)
	Close() error
}

// Milestones yields what the target reaches.
type Milestones interface {
	Next() (Milestone, error)
	Close() error
}

// Destination is the host that the pod comes to.
type Destination interface {
	// Check compares what the pod needs with what this host has.
	Check(ctx context.Context, p Plan, f Facts) (Offer, error)
	// Prepare makes the pod's network namespace, with its packets held, and room for what will arrive.
	Prepare(ctx context.Context, p Plan) error
	ImportLayer(ctx context.Context, p Plan, d state.Digest, r io.Reader) error
	// Files returns what writes, for Upper.Known, what this host has of the pod's files.
	Files(ctx context.Context, p Plan) (write func(io.Writer) error, err error)
	ApplyUpper(ctx context.Context, p Plan, r io.Reader) error
	// Pages receives the pod's memory, until its sum.
	Pages(ctx context.Context, p Plan, r io.Reader) error
	// Seal ends the reception of pages, which have all come: they are those that s says, or it fails.
	Seal(ctx context.Context, p Plan, s Sum) error
	// Image receives a checkpoint image; see Image for its name. If pages were sent, r is what is not among them.
	Image(ctx context.Context, p Plan, name string, r io.Reader) (File, error)
	// Ready waits, for a short while at most, until all that can be started before the pod stands still waits for its images.
	Ready(ctx context.Context, p Plan)
	// Restore starts CRIU on what has arrived.
	Restore(ctx context.Context, p Plan) (Restore, error)
	// Release lets the held packets go to the pod, which runs, and makes the pod this node's own. The error is ErrBereft if memory that
	// the pod still lacks can't be given to it any more.
	Release(ctx context.Context, p Plan) error
	// Paging returns when the pod, which runs, has all its memory, however long that takes. If it never will, the error is
	// ErrBereft. Idempotent.
	Paging(ctx context.Context, p Plan) error
	// Fail ends the pod for good, which may run: it doesn't begin anew by itself, and people are told why. Idempotent.
	Fail(ctx context.Context, p Plan, why string) error
	// Cancel kills what was restored, by this agent or an earlier one, without a packet telling of it. A pod that
	// may have run is left alone, and the error is ErrRan: so an agent learns what a Resume of unknown outcome
	// came to. After nil it has not run and never will. Idempotent.
	Cancel(ctx context.Context, p Plan) error
	// Discard removes all that has arrived, without a packet reaching anyone. Idempotent.
	Discard(ctx context.Context, p Plan) error
	// Destroy removes the pod, whether it has run or not, without a packet of it reaching anyone: another node owns it. Idempotent.
	Destroy(ctx context.Context, p Plan) error
	// Forget removes what only the move needed: the images.
	Forget(ctx context.Context, p Plan) error
}

// Restore is a pod that CRIU brings to life, up to its post-restore hook.
type Restore interface {
	Wait(ctx context.Context) error   // until everything is restored and waits for its verdict
	Resume(ctx context.Context) error // returns when the pod runs; an error leaves open whether it does
}

// ErrBereft says that memory of the pod is gone for good, which it needs to go on.
var ErrBereft = errors.New("memory that the pod still lacked is lost")

// ErrRan says that a restored pod runs, or has run.
var ErrRan = errors.New("the restored pod has run")
