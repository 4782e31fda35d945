// Package offline lets a node that starts without a quorum run the pods that no other node can have.
package offline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
)

// maxRecord allows for a pod's largest inputs, in base64.
const maxRecord = 96 << 20

// A record says that a pod is [state.View.Exclusive] to this node. It is a stored format, in a file named by the pod's UID.
type record struct {
	Pod   string `json:"pod"`
	Epoch uint64 `json:"epoch"`
	// Inputs is set if it has Secrets that only a server could decrypt.
	Inputs *podconfig.Inputs `json:"inputs,omitempty"`
}

// Records are the proofs that pods have not left this node. The last saved state is none, because it lags. A hand-over removes a
// record instead of writing one, so that it works on a full disk.
type Records struct {
	dir     string
	changed chan struct{} // wakes the Keeper

	mu      sync.Mutex
	all     map[string]record // by UID
	leaving map[string]int    // by pod name: the hand-overs in flight
	left    map[string]bool   // by pod name: those since the Keeper last asked the mesh; nil without one
}

// Load reads the records in a directory. The pod of an unreadable one waits for the mesh.
func Load(dir string, log *slog.Logger) (*Records, error) {
	r := &Records{dir: dir, changed: make(chan struct{}, 1), all: map[string]record{}, leaving: map[string]int{}}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		var one record
		text, bad := bounded.ReadFile(filepath.Join(dir, f.Name()), maxRecord)
		if bad == nil {
			bad = json.Unmarshal(text, &one)
		}
		if r.all[f.Name()] = one; bad != nil { // a hand-over would miss it, and a later start might read it
			log.Warn("removing an unreadable record; its pod waits for the mesh", "uid", f.Name(), "err", bad)
			err = errors.Join(err, r.remove(f.Name()))
		}
	}
	return r, err
}

func (r *Records) of(p state.Pod) (record, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	one, ok := r.all[p.UID]
	return one, ok && one.Epoch == p.Epoch
}

// Inputs returns the ConfigMaps and Secrets that are stored for a pod, or nil.
func (r *Records) Inputs(p state.Pod) *podconfig.Inputs {
	one, _ := r.of(p)
	return one.Inputs
}

// ForgetInputs removes all stored Secrets from the disk, which needs no quorum. Call it right after Load. On a full disk it removes
// the whole record, and the pod waits for the mesh as it would for its Secrets.
func (r *Records) ForgetInputs() (err error) {
	for uid, one := range r.all {
		if one.Inputs != nil && r.put(uid, record{Pod: one.Pod, Epoch: one.Epoch}) != nil {
			err = errors.Join(err, r.remove(uid))
		}
	}
	return err
}

// InputsChanged has the records brought up to date.
func (r *Records) InputsChanged() { signal(r.changed) }

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// A Quorum is what a hand-over needs of the mesh.
type Quorum interface {
	View() state.View
	Leader() string
	Sync(ctx context.Context) error
}

// BeforePropose removes the record of the pod that a command hands over. It stays away at least until done is called.
func (r *Records) BeforePropose(ctx context.Context, q Quorum, c state.Command) (done func(), err error) {
	pod := q.View().HandsOver(c)
	if pod == "" {
		return func() {}, nil
	}
	if q.Leader() == "" { // a request that fails during an outage must not keep the pod down after a reboot
		if err := q.Sync(ctx); err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, one := range r.all {
		if one.Pod != pod {
			continue
		}
		if err := r.remove(uid); err != nil {
			return nil, fmt.Errorf("recording that pod %s may leave: %w", pod, err)
		}
	}
	r.leaving[pod]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.leaving[pod]--; r.leaving[pod] == 0 {
			delete(r.leaving, pod)
		}
		if r.left != nil {
			r.left[pod] = true
		}
		signal(r.changed)
	}, nil
}

// put saves a record, unless a hand-over may be missing from the view that it comes from.
func (r *Records) put(uid string, one record) error {
	text, err := json.Marshal(one)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || r.leaving[one.Pod] > 0 || r.left[one.Pod] {
		return err
	}
	if err = durable.WriteFile(filepath.Join(r.dir, uid), text, 0o600); err != nil {
		one = record{Pod: one.Pod} // proves nothing, but the file may exist
	}
	r.all[uid] = one
	return err
}

// retain removes the records that are not wanted, and forgets the hand-overs that have ended.
func (r *Records) retain(wanted map[string]record) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = map[string]bool{}
	for uid := range r.all {
		if _, ok := wanted[uid]; !ok {
			err = errors.Join(err, r.remove(uid))
		}
	}
	return err
}

func (r *Records) remove(uid string) error {
	if err := os.Remove(filepath.Join(r.dir, uid)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.SyncDir(r.dir); err != nil {
		return err
	}
	delete(r.all, uid)
	return nil
}
