package drills

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// The files are in the run directory, because a reboot ends all faults.
const (
	registrationFile = "drill.json"   // written only by the agent
	haltedFile       = "drill.halted" // the id of a drill that was halted without the agent
)

// load returns nil if the node has seen no drill.
func load(runDir string) (*droverv1.DrillRegistration, error) {
	path, r := filepath.Join(runDir, registrationFile), new(droverv1.DrillRegistration)
	data, err := bounded.ReadRecord(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, r)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return r, nil
}

func save(runDir string, r *droverv1.DrillRegistration) error {
	data, err := protojson.Marshal(r)
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(runDir, registrationFile), data, 0o600)
}

func (s *Service) registration() *droverv1.DrillRegistration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// update changes the registration of a running drill. It calls change under mu. A change that can't be saved still applies, so
// that a full disk never prevents a halt.
func (s *Service) update(id string, change func(*droverv1.DrillRegistration) error) (*droverv1.DrillRegistration, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkRunning(s.current, id); err != nil {
		return nil, err
	}
	r := proto.CloneOf(s.current)
	if err := change(r); err != nil {
		return nil, err
	}
	s.current = r
	if err := save(s.Node.RunDir, r); err != nil {
		s.Log.Error("saving the drill; a restarted agent would miss this change", "err", err)
	}
	return r, nil
}

func (s *Service) checkKnown(r *droverv1.DrillRegistration, id string) error {
	if r == nil || r.GetDrill().GetId() != id {
		return api.Errorf(api.NotFound, "", "the drill %.64q is not registered on %s", id, s.Node.Name)
	}
	return nil
}

func (s *Service) checkRunning(r *droverv1.DrillRegistration, id string) error {
	if err := s.checkKnown(r, id); err != nil || r.GetRunning() {
		return err
	}
	how := "has ended"
	if r.GetHalted() {
		how = "was halted"
	}
	return api.Errorf(api.FailedPrecondition, "", "the drill %s %s on %s", r.GetDrill().GetName(), how, s.Node.Name)
}
