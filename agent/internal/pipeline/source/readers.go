package source

import (
	"errors"
	"log/slog"

	"github.com/drover-mesh/drover/agent/bpf/vmflags"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/sys/landlock"
)

// KernelReaders are the BPF programs with which a Source reads a pod's state. Each is nil if the kernel can't run it.
type KernelReaders struct {
	Flags      criu.Flags
	State      *kernelstate.Reader
	Landlocked func(tid int) bool

	closers []func() error
}

// OpenKernelReaders loads the programs, and logs what moves lose for each that is missing.
func OpenKernelReaders(log *slog.Logger) (k KernelReaders) {
	const fix = "Linux 6.1 or newer, with CONFIG_DEBUG_INFO_BTF"
	if flags, err := vmflags.Open(); err != nil {
		log.Info("moves will freeze pods for about 12 ms more per GiB", "fix", fix, "err", err)
	} else {
		k.Flags = flags
		k.closers = append(k.closers, flags.Close)
	}
	if detector, err := landlock.Open(); err == nil {
		k.Landlocked = detector.Restricted
		k.closers = append(k.closers, detector.Close)
	} else if !errors.Is(err, errors.ErrUnsupported) {
		log.Info("moves will not warn of Landlock rules that they lose", "fix", fix, "err", err)
	}
	var err error
	if k.State, err = kernelstate.Open(); err != nil {
		log.Info("moves will disturb sleeping calls and lose pending socket errors", "fix", fix, "err", err)
	} else {
		k.closers = append(k.closers, k.State.Close)
	}
	return k
}

// Close unloads the programs.
func (k KernelReaders) Close() (err error) {
	for _, closer := range k.closers {
		err = errors.Join(err, closer())
	}
	return err
}
