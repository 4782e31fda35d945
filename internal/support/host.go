package support

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/volumes/registry"
)

// Host collects the files that need no agent.
type Host struct {
	Config configs.Config
	// Unreadable means that the configuration file exists, but could not be loaded.
	Unreadable bool
	// Drover is the path of the drover program.
	Drover string
	// Kubernetes means that the agent is part of a DaemonSet. It then has no systemd unit, and drover doctor finds its configuration.
	Kubernetes bool
}

const (
	// environmentFile holds the variables of the agent's systemd unit.
	environmentFile = "/etc/default/drover"
	// routeProtocol marks drover's routes; see package route.
	routeProtocol = "88"
)

// Collect calls send for each file. It knows the secrets of this node's pods from their files.
func (h Host) Collect(ctx context.Context, send func(*droverv1.SupportFile) error) error {
	return collect(ctx, h.sources(nil), h.secrets().redactor(), send)
}

// sources lists the files about this host. recent may be nil.
func (h Host) sources(recent *Log) []source {
	generated, text := (*redactor).generated, (*redactor).text
	sources := []source{
		{"versions.txt", h.versions, generated},
		{"config.yaml", h.config, generated},
		{"doctor.json", h.doctor, generated},
		{"routes.txt", routes, generated},
		{"nftables.txt", nftables, generated},
		{"criu.log", func(context.Context) ([]byte, error) { return h.criuLogs(recent), nil }, text},
	}
	if !h.Kubernetes {
		sources = append(sources, source{"journal.log", journal, text})
	}
	return sources
}

func (h Host) secrets() *secrets {
	s := &secrets{public: []string{h.Config.Node, h.Config.Site}}
	pods, _ := filepath.Glob(filepath.Join(h.Config.StateDir, "runtime", "pods", "*", "spec.json"))
	for _, file := range slices.Concat(pods, registry.AuthFiles(h.Config.Registries.AuthFile)) {
		document, _ := os.ReadFile(file) // most of the files for credentials don't exist
		s.addJSON(document)
	}
	unit, _ := os.ReadFile(environmentFile)
	s.addEnvironment(slices.Concat(os.Environ(), strings.Split(string(unit), "\n")))
	return s
}

// versions leaves CRIU, runc and conmon to doctor, which finds the same ones as the agent.
func (h Host) versions(ctx context.Context) ([]byte, error) {
	return transcript(ctx, []string{h.Drover, "version"}, []string{"uname", "-srvm"}, []string{"cat", "/etc/os-release"})
}

// doctor runs in a process of its own, because its checks make namespaces and start programs.
func (h Host) doctor(ctx context.Context) ([]byte, error) {
	command := []string{h.Drover, "doctor", "--output", "json"}
	if h.Unreadable {
		return nil, errUnreadable
	}
	if !h.Kubernetes && h.Config.Node != "" {
		command = append(command, "--config", "/dev/stdin")
	}
	out, err := run(ctx, h.Config.Format(), command...)
	var report json.RawMessage
	if json.NewDecoder(bytes.NewReader(out)).Decode(&report) == nil && bytes.Contains(report, []byte(`"findings"`)) {
		return append(report, '\n'), nil // also if a check has failed
	}
	return nil, err
}

// errUnreadable replaces the error itself, which may quote the file.
var errUnreadable = errors.New("the configuration file is invalid or unreadable; drover doctor says why")

func (h Host) config(context.Context) ([]byte, error) {
	switch {
	case h.Unreadable:
		return nil, errUnreadable
	case h.Config.Node == "":
		return nil, errors.New("there is no configuration file; name it with --config")
	}
	return h.Config.Format(), nil
}

func journal(ctx context.Context) ([]byte, error) {
	out, err := run(ctx, nil, "journalctl", "--unit", "drover-agent", "--lines", "5000", "--output", "short-iso", "--no-pager", "--quiet")
	if err == nil && len(out) == 0 {
		err = errors.New("the journal has no entries of drover-agent")
	}
	return out, err
}

func routes(ctx context.Context) ([]byte, error) {
	return transcript(ctx, []string{"ip", "-brief", "address"}, []string{"ip", "-4", "rule"}, []string{"ip", "-6", "rule"}, []string{"ip", "neighbor", "show", "proxy"},
		[]string{"ip", "route", "show", "table", "local"}, // has the address of the DNS resolver
		[]string{"ip", "-4", "route", "show", "table", "all", "proto", routeProtocol},
		[]string{"ip", "-6", "route", "show", "table", "all", "proto", routeProtocol})
}

// nftables lists drover's own tables.
func nftables(ctx context.Context) ([]byte, error) {
	tables, err := run(ctx, nil, "nft", "list", "tables")
	if err != nil {
		return nil, err
	}
	var commands [][]string
	for line := range strings.Lines(string(tables)) {
		if words := strings.Fields(line); len(words) == 3 && strings.HasPrefix(words[2], "drover") {
			commands = append(commands, []string{"nft", "list", "table", words[1], words[2]})
		}
	}
	return transcript(ctx, commands...)
}

// transcript returns each command line followed by its output.
func transcript(ctx context.Context, commands ...[]string) (text []byte, err error) {
	for _, command := range commands {
		out, failed := run(ctx, nil, command...)
		if errors.Is(failed, exec.ErrNotFound) {
			return text, errors.Join(err, failed)
		}
		text, err = fmt.Appendf(text, "$ %s\n%s\n", strings.Join(command, " "), out), errors.Join(err, failed)
	}
	return text, err
}

// run returns the end of a program's output.
func run(ctx context.Context, stdin []byte, command ...string) ([]byte, error) {
	stdout, stderr := &ring{size: 2 * MaxFile}, &ring{size: 1 << 10}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(stdin), stdout, stderr, time.Second
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "NOTIFY_SOCKET=") })
	switch err := cmd.Run(); {
	case errors.Is(err, exec.ErrNotFound):
		return nil, fmt.Errorf("%s: %w", command[0], exec.ErrNotFound)
	case err != nil:
		return stdout.lines(), fmt.Errorf("%s: %w: %s", filepath.Base(command[0]), err, bytes.TrimSpace(stderr.lines()))
	}
	return stdout.lines(), nil
}
