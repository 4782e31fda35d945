package shield

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
)

// repairInterval is how soon the rules follow a restart of the kubelet or of a firewall. A kubelet needs longer to start probing.
const repairInterval = 200 * time.Millisecond

// Shield answers the kubelet's network probes and hooks in place of a pod that is moving. The kubelet would otherwise restart a
// frozen pod, and run preStop in a pod that has moved. Its rules outlive the agent, so that those then fail and still don't reach
// the pod. It is a hook of a move.
type Shield struct {
	path    string
	kubelet func() (cgroup string, err error)

	mu        sync.Mutex
	saved     shieldFile
	responder *responder // nil until a pod is shielded
	installed uint64     // the ID of the cgroup in the rules; 0 if they need to be written
}

// shieldFile is what a restarted agent needs to answer again.
type shieldFile struct {
	Cgroup string              `json:"cgroup"`
	Pods   map[string]shielded `json:"pods"` // by move and end
}

type shielded struct {
	Addr  netip.Addr `json:"addr"`
	Ports []port     `json:"ports"`
}

// OpenShield resumes the work recorded at path, which a reboot should remove. kubelet is [KubeletCgroup]. Call [Shield.Run] next.
func OpenShield(path string, kubelet func() (cgroup string, err error)) (*Shield, error) {
	s := &Shield{path: path, kubelet: kubelet}
	data, err := bounded.ReadRecord(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err == nil {
		err = json.Unmarshal(data, &s.saved)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return s, nil
}

// Run keeps the rules in place until ctx ends, and then stops answering.
func (s *Shield) Run(ctx context.Context, log *slog.Logger) {
	loop := task.Loop{Every: repairInterval, Failed: task.LogOnce(log.Warn, "could not keep the kubelet's probes away from a moving pod")}
	loop.Run(ctx, func(context.Context) error { return s.repair() })
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.stopAnswering(); err != nil {
		log.Warn("could not stop answering the kubelet's probes", "err", err)
	}
}

func (s *Shield) repair() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.saved.Pods) == 0 {
		return nil
	}
	if id, err := cgroupID(s.saved.Cgroup); err != nil || id == s.installed && hasRules() { // without the cgroup no kubelet runs
		return nil
	}
	return s.install()
}

// Check refuses a pod with network probes or hooks if the kubelet's connections can't be told from others.
func (s *Shield) Check(_ context.Context, m kube.Move, _ migrate.Role) (found kube.Findings, _ error) {
	if len(probedPorts(m.Pod)) == 0 {
		return found, nil
	}
	path, err := s.kubelet()
	if err == nil {
		_, err = cgroupID(path)
	}
	if err != nil {
		found.Refuse("the pod's HTTP, TCP or gRPC probes and hooks can't be held off during the move: "+err.Error(),
			"run the kubelet as a systemd service on a host that mounts cgroup v2, or use exec probes and hooks")
	}
	return found, nil
}

func shieldKey(m kube.Move, end migrate.Role) string { return fmt.Sprint(m.ID, " ", end) }

// Begin starts to answer for the pod.
func (s *Shield) Begin(_ context.Context, m kube.Move, end migrate.Role) error {
	ports := probedPorts(m.Pod)
	if len(ports) == 0 {
		return nil
	}
	if !m.Addr.Is4() {
		return fmt.Errorf("the pod's address %v is not an IPv4 address", m.Addr)
	}
	path, err := s.kubelet()
	if err != nil {
		return fmt.Errorf("holding off the kubelet's probes: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next := shieldFile{path, map[string]shielded{shieldKey(m, end): {m.Addr, ports}}}
	maps.Copy(next.Pods, s.saved.Pods)
	if err := s.save(next); err != nil { // first, so that a restarted agent knows of every rule
		return err
	}
	return s.install()
}

// Finish lets the kubelet reach the pod's address again.
func (s *Shield) Finish(_ context.Context, m kube.Move, end migrate.Role, _ bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, key := s.saved, shieldKey(m, end)
	if _, ok := before.Pods[key]; !ok {
		return nil
	}
	s.saved.Pods = maps.Clone(before.Pods)
	delete(s.saved.Pods, key)
	err := s.install()
	if err == nil {
		err = s.save(s.saved)
	}
	if err != nil {
		s.saved = before
	}
	return err
}

func (s *Shield) save(next shieldFile) error {
	data, err := json.Marshal(next)
	if err == nil {
		err = durable.WriteFile(s.path, data, 0o600)
	}
	if err == nil {
		s.saved = next
	}
	return err
}

// install writes the rules for the saved pods. The responder stays after the last of them, for the requests that it has accepted.
// The caller holds mu.
func (s *Shield) install() (err error) {
	s.installed = 0
	if len(s.saved.Pods) == 0 {
		return RemoveShield()
	}
	id, err := cgroupID(s.saved.Cgroup)
	if err == nil && s.responder == nil {
		s.responder, err = newResponder()
	}
	if err == nil {
		err = writeRules(slices.Collect(maps.Values(s.saved.Pods)), s.saved.Cgroup, id, s.responder)
	}
	if err == nil {
		s.installed = id
	}
	return err
}

func (s *Shield) stopAnswering() (err error) {
	if s.responder != nil {
		err, s.responder = s.responder.close(), nil
	}
	return err
}
