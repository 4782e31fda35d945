package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/install"
)

// distribution says where a Kubernetes distribution keeps containerd.
type distribution struct {
	config  string
	path    string // where its containerd and runc are
	restart []string
	// generated means that the distribution writes config from a template at each start.
	generated bool
}

func distributionNamed(name string) (distribution, error) {
	switch name {
	case "", "containerd":
		return distribution{config: "/etc/containerd/config.toml", path: Path, restart: []string{"systemctl", "restart", "containerd"}}, nil
	case "k3s": // the pattern matches the unit of a server and of an agent
		return distribution{
			config: "/var/lib/rancher/k3s/agent/etc/containerd/config.toml", path: "/var/lib/rancher/k3s/data/current/bin",
			restart: []string{"systemctl", "try-restart", "k3s*.service"}, generated: true,
		}, nil
	case "rke2":
		return distribution{
			config: "/var/lib/rancher/rke2/agent/etc/containerd/config.toml", path: "/var/lib/rancher/rke2/bin",
			restart: []string{"systemctl", "try-restart", "rke2-*.service"}, generated: true,
		}, nil
	}
	return distribution{}, fmt.Errorf("containerd.distribution is %q: want containerd, k3s or rke2", name)
}

// find returns the path of one of the distribution's programs, or "".
func (d distribution) find(program string) string {
	for _, dir := range filepath.SplitList(d.path) {
		if path := filepath.Join(dir, program); exists(path) {
			return path
		}
	}
	return ""
}

// Files that drover keeps beside the one that it edits.
const (
	backupSuffix = ".before-drover"
	// The marker exists from before an edit until containerd has restarted, so that a restart is not lost in a crash.
	pendingSuffix = ".drover-restart"
	trialSuffix   = ".drover-trial"
)

// baseTemplate stands for the configuration that k3s and RKE2 generate when they have no template.
const baseTemplate = `{{ template "base" . }}` + "\n"

const restartTimeout = 5 * time.Minute

// Containerd is the node's containerd.
type Containerd struct {
	distribution
	binary, runc string
	movableDir   string
	log          *slog.Logger
}

// FindContainerd fills in the settings that are empty.
func FindContainerd(s install.Containerd, cluster install.Cluster, log *slog.Logger) (*Containerd, error) {
	d, err := distributionNamed(s.Distribution)
	if err != nil {
		return nil, err
	}
	d.config = cmp.Or(s.Config, d.config)
	if len(s.RestartCommand) > 0 {
		d.restart = s.RestartCommand
	}
	c := &Containerd{distribution: d, binary: cmp.Or(s.Binary, d.find("containerd")), runc: s.Runc, movableDir: movableConfDir(cluster), log: log}
	if !exists(c.config) && (c.binary == "" || c.generated) {
		return nil, fmt.Errorf("containerd was not found: %s does not exist; set containerd.distribution or containerd.config", c.config)
	}
	return c, nil
}

// inEffect returns the configuration as containerd sees it, with its imports and defaults. Without containerd's program it can
// only read the file.
func (c *Containerd) inEffect(ctx context.Context, file string) (criConfig, error) {
	text, err := readConfig(file)
	if err == nil && c.binary != "" {
		cmd := exec.CommandContext(ctx, c.binary, "config", "default")
		if exists(file) {
			cmd = exec.CommandContext(ctx, c.binary, "--config", file, "config", "dump")
		}
		var complaint bytes.Buffer
		cmd.Stderr = &complaint
		if text, err = cmd.Output(); err != nil {
			err = fmt.Errorf("%s: %w: %s", cmd, err, bytes.TrimSpace(complaint.Bytes()))
		}
	}
	if err != nil {
		return criConfig{}, err
	}
	parsed, err := parseContainerd(text)
	if err != nil {
		return criConfig{}, fmt.Errorf("%s: %w", file, err)
	}
	return parsed.cri(), nil
}

// LinkRunc points a symbolic link at the runc that containerd uses.
func (c *Containerd) LinkRunc(ctx context.Context, path string) error {
	config, err := c.inEffect(ctx, c.config)
	if err != nil {
		return err
	}
	runc := cmp.Or(c.runc, config.Containerd.Runtimes["runc"].Options.BinaryName, "runc")
	if !filepath.IsAbs(runc) {
		runc = c.find(runc)
	}
	if !exists(runc) {
		return errors.New("the node's runc was not found; set containerd.runc to its path")
	}
	return link(runc, path)
}

// CNI returns the CNI that containerd uses. The settings take precedence.
func (c *Containerd) CNI(ctx context.Context, s install.CNI) (CNI, error) {
	config, err := c.inEffect(ctx, c.config)
	return CNI{
		ConfDir: cmp.Or(s.ConfDir, config.CNI.ConfDir, "/etc/cni/net.d"),
		BinDir:  cmp.Or(s.BinDir, config.CNI.BinDir, cmp.Or(config.CNI.BinDirs...), "/opt/cni/bin"),

		MovableDir: c.movableDir,
	}, err
}

// CheckHandler returns an error unless containerd's configuration has drover's handler.
func (c *Containerd) CheckHandler(ctx context.Context) error { return c.checkHandler(ctx, c.config) }

func (c *Containerd) checkHandler(ctx context.Context, file string) error {
	config, err := c.inEffect(ctx, file)
	if err == nil && !config.has(config.model(c.movableDir)) {
		return fmt.Errorf("containerd does not get the handler drover from %s; a file under \"imports\" may override it", c.config)
	}
	return err
}

// editedFile returns the file to edit: the configuration, or the template from which it is generated.
func (c *Containerd) editedFile(config []byte) string {
	if !c.generated {
		return c.config
	}
	v2, v3 := c.config+".tmpl", filepath.Join(filepath.Dir(c.config), "config-v3.toml.tmpl")
	if parsed, _ := parseContainerd(config); parsed.Version >= 3 && (exists(v3) || !exists(v2)) {
		return v3
	}
	return v2
}

// AddHandler adds drover's handler, and restarts containerd if that was a change. If the restart fails, it undoes the change.
// It changes nothing until inTurn calls its argument.
func (c *Containerd) AddHandler(ctx context.Context, inTurn func(change func() error) error) error {
	config, err := readConfig(c.config)
	if err != nil {
		return err
	}
	current, err := c.inEffect(ctx, c.config)
	if err != nil || current.has(current.model(c.movableDir)) && !exists(c.editedFile(config)+pendingSuffix) {
		return err
	}
	return inTurn(func() error { return c.addHandler(context.WithoutCancel(ctx)) }) // a restart that is cut short could leave containerd down
}

// addHandler reads the configuration again, because the turn may have been long in coming.
func (c *Containerd) addHandler(ctx context.Context) error {
	config, err := readConfig(c.config)
	if err != nil {
		return err
	}
	current, err := c.inEffect(ctx, c.config)
	if err != nil {
		return err
	}
	file := c.editedFile(config)
	block, err := handlerBlock(withoutHandler(config), current.model(c.movableDir))
	if err != nil {
		return fmt.Errorf("%s: %w", c.config, err)
	}
	if err := c.validate(ctx, slices.Concat(withoutHandler(config), block)); err != nil {
		return err
	}
	old, err := readConfig(file)
	if err != nil {
		return err
	}
	base := withoutHandler(old)
	if exists(file) && bytes.Equal(base, old) {
		if err := durable.WriteFile(file+backupSuffix, old, 0o600); err != nil {
			return err
		}
	}
	if c.generated && !exists(file) {
		base = []byte(baseTemplate)
	}
	if err := c.apply(ctx, file, slices.Concat(base, block)); err != nil {
		return errors.Join(err, c.RemoveHandler(ctx))
	}
	return nil
}

// validate has containerd read a new configuration. The trial file is beside the real one, because imports can be relative.
func (c *Containerd) validate(ctx context.Context, config []byte) error {
	trial := c.config + trialSuffix
	if err := os.MkdirAll(filepath.Dir(trial), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(trial, config, 0o600); err != nil {
		return err
	}
	return errors.Join(c.checkHandler(ctx, trial), os.Remove(trial))
}

// RemoveHandler undoes [Containerd.AddHandler]. Changes that others have made since then stay.
func (c *Containerd) RemoveHandler(ctx context.Context) error {
	config, err := readConfig(c.config)
	if err != nil {
		return err
	}
	file := c.editedFile(config)
	old, err := readConfig(file)
	if err != nil {
		return err
	}
	base := withoutHandler(old)
	if !bytes.Equal(base, old) || exists(file+pendingSuffix) {
		if !exists(file+backupSuffix) && (len(base) == 0 || string(base) == baseTemplate) {
			base = nil // drover has created the file
		} else if base == nil {
			base = []byte{}
		}
		if err := c.apply(ctx, file, base); err != nil {
			return err
		}
	}
	return remove(file + backupSuffix)
}

// apply writes the file, or removes it if content is nil, and restarts containerd.
func (c *Containerd) apply(ctx context.Context, file string, content []byte) error {
	err := durable.WriteFile(file+pendingSuffix, nil, 0o600)
	switch {
	case err != nil:
	case content == nil:
		err = remove(file)
	default:
		err = writeConfig(file, content)
	}
	if err != nil {
		return err
	}
	c.log.Info("restarting containerd", "changed", file, "command", strings.Join(c.restart, " "))
	if err := c.runRestart(ctx); err != nil {
		return fmt.Errorf("restarting containerd with %q: %w; check containerd.restartCommand", strings.Join(c.restart, " "), err)
	}
	return remove(file + pendingSuffix)
}

func (c *Containerd) runRestart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	// The output goes to a file: a daemon that the command starts could keep a pipe open, and would die when it is closed.
	output, err := os.CreateTemp("", "drover-restart")
	if err != nil {
		return err
	}
	defer output.Close()
	defer func() { _ = os.Remove(output.Name()) }()
	cmd := exec.CommandContext(ctx, c.restart[0], c.restart[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"PATH=" + Path}, output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Run(); err != nil {
		text, _ := readConfig(output.Name())
		return fmt.Errorf("%w: %.1000s", err, bytes.TrimSpace(text))
	}
	return nil
}
