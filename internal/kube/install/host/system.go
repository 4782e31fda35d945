package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/drover-mesh/drover/durable"
)

// System gives a node with systemd the settings that the package gives a plain host. They go under /run: each start of the
// DaemonSet's pod writes them before the agent runs.
type System struct {
	From string // has the files, laid out as under /run
	Root string // of the node
}

func (s System) each(do func(from, to string) error) error {
	return fs.WalkDir(os.DirFS(s.From), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		return do(filepath.Join(s.From, name), filepath.Join(s.Root, "run", name))
	})
}

// Apply writes the files, loads the modules and sets the sysctls. Without systemd it does nothing.
func (s System) Apply(ctx context.Context) error {
	if !exists(filepath.Join(s.Root, "run/systemd/system")) { // sd_booted(3)
		return nil
	}
	err := s.each(func(from, to string) error {
		text, err := readConfig(from)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o755)); err != nil {
			return err
		}
		return durable.Replace(to, text, 0o644)
	})
	if err != nil {
		return err
	}
	for unit, reload := range map[string][]string{ // they have started before the files were there
		"systemd-networkd": {"usr/bin/networkctl", "reload"}, "NetworkManager": {"usr/bin/nmcli", "general", "reload", "conf"},
	} {
		if s.run(ctx, "usr/bin/systemctl", "is-active", unit) == nil {
			err = errors.Join(err, s.run(ctx, reload[0], reload[1:]...))
		}
	}
	// With prefixes instead of a file's name, all files count in their order. The router sets ip_forward itself.
	return errors.Join(err,
		s.run(ctx, "usr/lib/systemd/systemd-modules-load", "drover.conf"),
		s.run(ctx, "usr/lib/systemd/systemd-sysctl",
			"--prefix=fs.pipe-max-size", "--prefix=fs.inotify.max_user_instances", "--prefix=net.ipv4.conf.all.send_redirects"),
	)
}

func (s System) run(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, filepath.Join(s.Root, program), args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %.1000s", filepath.Base(program), err, bytes.TrimSpace(out))
	}
	return nil
}

// Remove removes the files. The kernel keeps its settings until the next boot.
func (s System) Remove() error {
	return s.each(func(_, to string) error { return remove(to) })
}
