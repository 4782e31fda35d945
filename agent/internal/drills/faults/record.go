package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

const (
	recordsDir  = "faults" // in the run directory, because a reboot ends all faults
	idSeparator = "+"      // no id contains it
)

// record is the file of one fault. While the worker lives, only it writes the file.
type record struct {
	file string

	Job     job       `json:"job"`
	Worker  proc      `json:"worker"`
	Started time.Time `json:"started,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`
	Hit     bool      `json:"hit,omitempty"`
	Detail  string    `json:"detail,omitempty"`
	Cleaned bool      `json:"cleaned,omitempty"` // all that would outlive the worker is removed
	Healed  bool      `json:"-"`                 // and the worker has exited
}

func recordFile(runDir, id string) string { return filepath.Join(runDir, recordsDir, id+".json") }

func ofDrill(file, drill string) bool {
	return strings.HasPrefix(filepath.Base(file), drill+idSeparator)
}

func recordFiles(runDir string) (files []string, err error) {
	entries, err := os.ReadDir(filepath.Join(runDir, recordsDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), ".json"); ok {
			files = append(files, recordFile(runDir, id))
		}
	}
	return files, err
}

func load(file string) (*record, error) {
	r, err := shim.ReadJSON[record](file)
	if err != nil {
		return nil, err
	}
	r.file = file
	return &r, nil
}

// save writes under a name of its own first, because several processes may clean up after one worker at once.
func (r *record) save() error {
	own := r.file + "." + node.NewID()
	if err := shim.ReplaceJSON(own, r); err != nil {
		return err
	}
	return os.Rename(own, r.file)
}

func (r *record) status() *droverv1.FaultStatus {
	s := &droverv1.FaultStatus{Fault: r.Job.Fault, Hit: r.Hit, Healed: r.Healed, Detail: r.Detail}
	if !r.Started.IsZero() {
		s.Started = timestamppb.New(r.Started)
	}
	if r.Healed {
		s.Ended = timestamppb.New(r.Ended)
	}
	return s
}

// note adds to the detail.
func (r *record) note(text string) { r.Detail = strings.TrimPrefix(r.Detail+"; "+text, "; ") }

// clean removes what does not end with the worker, and saves the record.
func (r *record) clean() (err error) {
	if r.Job.Fault.GetKind() != kill {
		err = netfault.Heal(r.Job.id())
	}
	if group, ok := cgroup.OfFreezer(r.Job.LoadCgroup); ok {
		err = errors.Join(err, group.Remove())
	}
	r.Cleaned, r.Ended = err == nil, time.Now()
	if err := errors.Join(err, r.save()); err != nil {
		return fmt.Errorf("healing the %s fault: %w", r.Job.Fault.GetKind(), err)
	}
	return nil
}

// settle loads a record, and cleans up if its worker has exited without doing so.
func settle(file string) (*record, error) {
	r, err := load(file)
	if err != nil {
		return nil, err
	}
	if alive, err := r.Worker.alive(); alive || err != nil {
		return r, err
	}
	if !r.Cleaned { // the worker may have written once more before it exited
		if r, err = load(file); err != nil {
			return nil, err
		}
	}
	if r.Ended.IsZero() {
		r.note("its worker was killed")
	}
	if !r.Cleaned {
		err = r.clean()
	}
	r.Healed = r.Cleaned
	return r, err
}

// eachUnhealed calls await for the workers of all unhealed faults at once, and then cleans up after each.
func eachUnhealed(runDir string, await func(worker proc) error) error {
	files, err := recordFiles(runDir)
	var all errgroup.Group
	for _, file := range files {
		r, loadErr := settle(file)
		if r == nil || r.Healed {
			err = errors.Join(err, loadErr)
			continue
		}
		all.Go(func() error {
			if err := await(r.Worker); err != nil {
				return fmt.Errorf("waiting for the %s fault to end: %w", r.Job.Fault.GetKind(), err)
			}
			_, err := settle(file)
			return err
		})
	}
	return errors.Join(err, all.Wait())
}

// forgetOthers removes the records of other drills' healed faults. What it cannot remove stays until the next call.
func forgetOthers(runDir, drill string) {
	files, _ := recordFiles(runDir)
	for _, file := range files {
		if ofDrill(file, drill) {
			continue
		}
		if r, err := settle(file); err == nil && r.Healed {
			_ = os.Remove(file)
		}
	}
}
