package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Where below its state directory a node keeps what.
const (
	volumesDir     = "volumes" // layers, and the writable files of pods
	runtimeDir     = "runtime" // the configuration of containers, and their logs
	checkpointsDir = "checkpoints"
)

// host is what this node's pods live on.
type host struct {
	node             string
	stateDir, runDir string
	layers           *volumes.Store
	router           *router
	runtime          *pod.Runtime
	flags            criu.Flags // nil where the kernel doesn't tell
	fenced           *fenced
	pagers           *pagers
	stores           *stores
	ahead            *ahead
	lent             *lent
	callBack         func(ctx context.Context, target, move string) (route.Packets, error) // see peer.CallBack
	departed         func(ctx context.Context, p state.Pod) error                          // see moves.departed
	later            func(job func(ctx context.Context))                                   // runs a job that nobody waits for; ctx ends with the agent
	kept             *kept
	quota            quota
	checkpoints      *checkpoint.Store
	replicas         *replicas
	log              *slog.Logger

	probe  sync.Mutex
	known  *criu.Features
	probed os.FileInfo // the CRIU that has these
}

// moveDir is where the images and the work files of a move are: in memory, since they are worth nothing after a reboot.
func (h *host) moveDir(id string) string { return filepath.Join(h.runDir, "moves", id) }

// features asks CRIU what it can: once, and again when another one is installed.
func (h *host) features(ctx context.Context) (criu.Features, error) {
	h.probe.Lock()
	defer h.probe.Unlock()
	var program os.FileInfo
	if path, err := exec.LookPath("criu"); err == nil {
		program, _ = os.Stat(path) // what is gone by now the probe misses
	}
	same := h.probed == nil || program != nil && os.SameFile(program, h.probed) && program.ModTime().Equal(h.probed.ModTime())
	if h.known == nil || !same {
		f, err := criu.Probe(ctx, "")
		if err != nil {
			return criu.Features{}, err
		}
		h.known, h.probed = &f, program
	}
	return *h.known, nil
}

// settleTime bounds how long the end of a move waits for the limits of its pod to be set.
const settleTime = 3 * time.Second

// settle gives a pod its limits after a move, for which it had none. Whoever keeps pods running tries again.
func (h *host) settle(ctx context.Context, p state.Pod) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	if err := h.runtime.Settle(ctx, p.UID); err != nil {
		h.log.Warn("a pod has no limits yet", "pod", p.Name, "err", err)
	}
}

// freshDirs makes directories that are empty.
func freshDirs(dirs ...string) error {
	for _, dir := range dirs {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// processes lists the processes of a cgroup: cgroup.procs, in v1 and v2.
func processes(cgroup string) ([]int, error) {
	text, err := os.ReadFile(filepath.Join(cgroup, "cgroup.procs"))
	if err != nil {
		return nil, fmt.Errorf("listing the pod's processes: %w", err)
	}
	var pids []int
	for _, word := range strings.Fields(string(text)) {
		pid, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("listing the pod's processes: %w", err)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}
