package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// LastStateFile is in the state directory, and has the last state that the node saw. It serves a restore, and the next start.
const LastStateFile = "last-state"

// saveEvery is how often changes that don't concern this node are saved. Edge hosts have flash that wears out.
const saveEvery = 5 * time.Minute

// Mesh is what a [Service] needs of the quorum.
type Mesh interface {
	View() state.View
	Leader() string
	Generation() uint64
	Sync(ctx context.Context) error
}

// A Service is an agent's part in backups: it keeps and serves its last state, and follows the schedule.
type Service struct {
	Config   configs.Config
	Mesh     Mesh
	Identity func() *transport.Identity
	Log      *slog.Logger

	load       sync.Once
	mu         sync.Mutex
	saved      state.View
	skipped    state.View // the newest state that had nothing urgent to save
	generation uint64     // as saved
	savedAt    time.Time
	problem    string // why the last scheduled backup failed
}

// Run saves the state and makes the scheduled backups until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var schedule sync.WaitGroup
	defer schedule.Wait()
	if s.Config.Backup.Dir != "" && s.Config.Role == configs.Server {
		schedule.Go(func() { s.runSchedule(ctx) })
	}
	failed := task.LogOnce(s.Log.Warn, "could not save the state for a restore of the mesh")
	for running := true; running; {
		running = task.Sleep(ctx, task.Align(time.Second)) // a watch would write during the freeze of each move
		failed.Note(context.WithoutCancel(ctx), s.save(time.Now(), !running))
	}
}

func (s *Service) path() string { return filepath.Join(s.Config.StateDir, LastStateFile) }

// newest returns the current state, or the saved one if that is newer. The caller holds s.mu.
func (s *Service) newest() (v state.View, generation uint64) {
	s.load.Do(func() {
		var err error
		s.saved, s.generation, err = readLastState(s.path())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.Log.Warn("ignoring the state that was saved for a restore of the mesh", "file", s.path(), "err", err)
		}
	})
	v = s.Mesh.View()
	if v.MeshID() != "" && v.MeshID() != s.saved.MeshID() { // the host has joined another mesh
		s.saved, s.skipped, s.generation = state.View{}, state.View{}, 0
	}
	if s.saved.NewerThan(v) {
		v = s.saved
	}
	return v, max(s.generation, s.Mesh.Generation())
}

// Last returns the newest state that this node has seen, and when it last saved one. The time is zero if it never has.
func (s *Service) Last() (v state.View, saved time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, _ = s.newest()
	if info, err := os.Stat(s.path()); err == nil && s.saved.Index() > 0 {
		saved = info.ModTime()
	}
	return v, saved
}

// SavedState returns the state that is saved in a state directory, or else an empty one.
func SavedState(dir string) state.View {
	v, _, _ := readLastState(filepath.Join(dir, LastStateFile)) // the Service logs the error
	return v
}

func readLastState(path string) (v state.View, generation uint64, err error) {
	data, err := bounded.ReadFile(path, maxArchive)
	if err != nil {
		return v, 0, err
	}
	return parseLastState(data)
}

func parseLastState(data []byte) (state.View, uint64, error) {
	var last droverv1.LastState
	if err := proto.Unmarshal(data, &last); err != nil {
		return state.View{}, 0, err
	}
	if sum := last.GetChecksum(); sum != 0 && sum != crc32.ChecksumIEEE(last.GetSnapshot()) {
		return state.View{}, 0, errors.New("its checksum is wrong")
	}
	v, err := parseState(last.GetSnapshot())
	return v, last.GetGeneration(), err
}

// save writes the state if a restore could not do without it, or if the last write was long ago.
func (s *Service) save(now time.Time, stopping bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, generation := s.newest()
	if !v.NewerThan(s.saved) || v.FeatureLevel() < state.LevelTrust {
		return nil
	}
	if !stopping && s.Mesh.Leader() != "" && now.Sub(s.savedAt) < saveEvery &&
		(!v.NewerThan(s.skipped) || slices.Equal(s.essentials(v), s.essentials(s.saved))) {
		s.skipped = v
		return nil
	}
	snapshot, err := snapshotOf(v)
	if err != nil {
		return err
	}
	data, err := proto.Marshal(&droverv1.LastState{Snapshot: snapshot, Generation: generation, Checksum: crc32.ChecksumIEEE(snapshot)})
	if err == nil {
		err = durable.WriteFile(s.path(), data, 0o600)
	}
	if err == nil {
		s.saved, s.generation, s.savedAt = v, generation, now
	}
	return err
}

// essentials describes who has access to the mesh, the pods of this node's site, and what they need to run without a quorum.
func (s *Service) essentials(v state.View) []string {
	all := []string{fmt.Sprint(v.Strict(), v.Network(), v.Enrolments(), v.Users(), v.Tokens())}
	for _, d := range v.Duties(s.Config.Node) {
		all = append(all, fmt.Sprint(d.Role, d.Pod.UID, d.Pod.Epoch, d.Pod.Stopped, d.Pod.Deleting))
	}
	self, _ := v.Node(s.Config.Node)
	for _, n := range v.NodesAt(self.Site) {
		for _, p := range v.PodsAt(n.Name) {
			all = append(all, fmt.Sprint(p.Node, p.UID, p.Object, p.Node != self.Name && v.PodReady(p.UID)))
		}
	}
	for _, kind := range []state.ObjectKind{state.ObjectNamespace, state.ObjectService, state.ObjectNetworkPolicy, state.ObjectConfigMap, state.ObjectSecret} {
		for _, o := range v.Objects(kind) {
			all = append(all, fmt.Sprint(o.Version()))
		}
	}
	for _, c := range v.CopiesAt(s.Config.Node) {
		all = append(all, fmt.Sprint(c.Name, c.Pending, c.Becomes, c.Deleting))
	}
	return all
}

// GetLastState implements the API's Backups service.
func (s *Service) GetLastState(context.Context, *droverv1.GetLastStateRequest) (*droverv1.LastState, error) {
	s.mu.Lock()
	v, generation := s.newest()
	s.mu.Unlock()
	snapshot, err := snapshotOf(v)
	if err != nil {
		return nil, err
	}
	last := &droverv1.LastState{Snapshot: snapshot, Generation: generation, Leader: s.Mesh.Leader()}
	for _, k := range s.Identity().Keys(state.KeyGossip) {
		if !k.Unconfirmed { // the caller may be the node whose removal caused it
			last.GossipKeys = append(last.GossipKeys, k.Secret)
		}
	}
	return last, nil
}
