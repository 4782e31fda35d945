package mover

import (
	"context"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/state"
)

// podDriver is what this package needs of the kubelet driver.
type podDriver interface {
	Track(uid string, pod *corev1.Pod) error
	Untrack(uid string) error
	UIDOf(pod types.UID) (uid string, ok bool)
	Sandbox(uid string) (netns string, err error)
	Native(uid string) bool
	CheckMove(m kube.Move) kube.Findings
	Protect(m kube.Move) error
	KillRestored(uid string) error
	Unprotect(uid string) error
	Expect(m kube.Move) error
	Assign(m kube.Move) error
	Await(ctx context.Context, m kube.Move) error
	Disturbed(uid string) bool
	SetNetwork(n shim.Network) error
	SetAddressesInUse(addrs []netip.Addr) error
	Sweep(ctx context.Context) error
}

// router is what this package needs of the node's network.
type router interface {
	Prepare(ctx context.Context, p state.Pod, hold bool) (netns string, err error)
	Apply(ctx context.Context, node string, v state.View) error
	DetachPod(ctx context.Context, uid string) error
	RemovePod(ctx context.Context, uid string) error
}

// Hook is work on this node before and after a move, at either end. Its methods are idempotent, and may be called by different
// agent processes. Finish is called for every Begin, possibly also without one, and is repeated until it succeeds.
type Hook interface {
	// Check changes nothing. On the source the pod may not be attached yet.
	Check(ctx context.Context, m kube.Move, end migrate.Role) (kube.Findings, error)
	// Begin runs on the source before the pod is attached, and on the target before its Pod object is created.
	Begin(ctx context.Context, m kube.Move, end migrate.Role) error
	// Finish runs once the pod runs again. On a source that it has left, it runs when the kubelet has removed the sandbox.
	Finish(ctx context.Context, m kube.Move, end migrate.Role, moved bool) error
}

// Attachment is state that CRIU doesn't know, and that travels as one more image.
type Attachment interface {
	// Name names the image. It is a file name that no other image has.
	Name() string
	// Save runs on the source, beside the dump: the pod is frozen and sends nothing. Without data there is no image.
	Save(ctx context.Context, m kube.Move) ([]byte, error)
	// Load runs on the target before CRIU starts, if there is an image. It is idempotent.
	Load(ctx context.Context, m kube.Move, data []byte) error
	// Finish runs on the target once the pod runs there. It is repeated until it succeeds, also by a restarted agent.
	Finish(ctx context.Context, m kube.Move) error
}
