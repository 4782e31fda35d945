package host

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// containerd's configuration is edited as text, so that its comments and layout stay. The handler is appended between two markers.
const (
	beginMarker = "# BEGIN drover: its DaemonSet rewrites these lines, and its uninstall removes them."
	endMarker   = "# END drover"

	wrapper  = shim.BinDir + "/drover-runtime"
	runcType = "io.containerd.runc.v2"
)

var (
	markedBlock  = regexp.MustCompile(`(?ms)(\r?\n)?^# BEGIN drover\b.*?^# END drover(\r?\n|\z)`)
	tableHeader  = regexp.MustCompile(`^\s*\[`)
	handlerTable = regexp.MustCompile(`^\s*\[\s*plugins\..*\.runtimes\.["']?drover["']?(\..*)?\s*\]`)
)

// containerdConfig is the part of containerd's configuration that drover reads.
type containerdConfig struct {
	Version int `toml:"version"`
	Plugins struct {
		V2 criConfig `toml:"io.containerd.grpc.v1.cri"`
		V3 criConfig `toml:"io.containerd.cri.v1.runtime"`
	} `toml:"plugins"`
}

type criConfig struct {
	Containerd struct {
		Default  string             `toml:"default_runtime_name"`
		Runtimes map[string]handler `toml:"runtimes"`
	} `toml:"containerd"`
	CNI struct {
		ConfDir string   `toml:"conf_dir"`
		BinDir  string   `toml:"bin_dir"`
		BinDirs []string `toml:"bin_dirs"`
	} `toml:"cni"`
}

type handler struct {
	Type           string   `toml:"runtime_type"`
	BaseSpec       string   `toml:"base_runtime_spec"`
	CNIConfDir     string   `toml:"cni_conf_dir"`
	PodAnnotations []string `toml:"pod_annotations"`
	Options        struct {
		BinaryName    string `toml:"BinaryName"`
		SystemdCgroup bool   `toml:"SystemdCgroup"`
	} `toml:"options"`
}

func parseContainerd(text []byte) (containerdConfig, error) {
	var c containerdConfig
	err := toml.Unmarshal(text, &c)
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		err = fmt.Errorf("line %d: %w", line, err)
	}
	return c, err
}

func (c containerdConfig) cri() criConfig {
	if c.Version >= 3 {
		return c.Plugins.V3
	}
	return c.Plugins.V2
}

// model returns the settings for drover's handler: those of the default one, with that directory for the CNI.
func (c criConfig) model(cniConfDir string) handler {
	h := c.Containerd.Runtimes[cmp.Or(c.Containerd.Default, "runc")]
	h.CNIConfDir = cniConfDir
	return h
}

// has reports whether the configuration has drover's handler, with the settings of the handler like.
func (c criConfig) has(like handler) bool {
	h := c.Containerd.Runtimes[annotation.RuntimeClass]
	return h.Type == runcType && h.Options.BinaryName == wrapper && slices.Contains(h.PodAnnotations, "drover.dev/*") &&
		h.Options.SystemdCgroup == like.Options.SystemdCgroup && h.BaseSpec == like.BaseSpec && h.CNIConfDir == like.CNIConfDir
}

// handlerBlock returns the text that adds drover's handler to a configuration that lacks it. The handler gets the cgroup driver
// and base spec of like, so that its pods differ from others only by the wrapper.
func handlerBlock(config []byte, like handler) ([]byte, error) {
	c, err := parseContainerd(config)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "\n%s\n", beginMarker)
	runtimes := `plugins."io.containerd.grpc.v1.cri".containerd.runtimes`
	switch {
	case c.Version >= 3:
		runtimes = `plugins."io.containerd.cri.v1.runtime".containerd.runtimes`
	case c.Version == 0 && onlyComments(config):
		b.WriteString("version = 2\n") // containerd 1.7 and 2.x both read it
	case c.Version != 2:
		return nil, errors.New("it has version 1, which is deprecated; convert it to version 2 or 3 with containerd config migrate")
	}
	if len(c.cri().Containerd.Runtimes) == 0 { // containerd 1.7 forgets its built-in handler as soon as the file defines one
		fmt.Fprintf(&b, "[%s.runc]\n  runtime_type = %q\n", runtimes, runcType)
	}
	fmt.Fprintf(&b, "[%s.drover]\n  runtime_type = %q\n  pod_annotations = [\"drover.dev/*\"]\n", runtimes, runcType)
	if like.BaseSpec != "" {
		fmt.Fprintf(&b, "  base_runtime_spec = %q\n", like.BaseSpec)
	}
	if like.CNIConfDir != "" {
		fmt.Fprintf(&b, "  cni_conf_dir = %q\n", like.CNIConfDir)
	}
	fmt.Fprintf(&b, "[%s.drover.options]\n  BinaryName = %q\n  SystemdCgroup = %t\n%s\n", runtimes, wrapper, like.Options.SystemdCgroup, endMarker)
	if after, err := parseContainerd(slices.Concat(config, b.Bytes())); err != nil || !after.cri().has(like) {
		return nil, fmt.Errorf("no table can be added under [%s]; write that table and those above it with [headers], not in {braces}", runtimes)
	}
	return b.Bytes(), nil
}

func onlyComments(config []byte) bool {
	for line := range bytes.Lines(config) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return false
		}
	}
	return true
}

// withoutHandler returns a configuration, or a template of one, without drover's handler.
func withoutHandler(config []byte) []byte {
	if at := markedBlock.FindIndex(config); at != nil {
		before, after := config[:at[0]], config[at[1]:]
		if len(after) > 0 && len(before) > 0 && !bytes.HasSuffix(before, []byte("\n")) {
			return slices.Concat(before, []byte("\n"), after)
		}
		return slices.Concat(before, after)
	}
	// A tool that rewrites the file drops the markers with all other comments.
	var kept []byte
	ours := false
	for line := range bytes.Lines(config) {
		if tableHeader.Match(line) {
			ours = handlerTable.Match(line)
		}
		if !ours {
			kept = append(kept, line...)
		}
	}
	return kept
}
