package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const kubeconfig = `{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "http://%s"}}]}`

// discovery is what a client reads from an API server before it can ask for a Migration.
var discovery = map[string]string{
	"/api":                      `{}`,
	"/apis":                     `{"groups": [{"name": "drover.dev", "versions": [{"groupVersion": "drover.dev/v1alpha1", "version": "v1alpha1"}]}]}`,
	"/apis/drover.dev/v1alpha1": `{"resources": [{"name": "migrations", "kind": "Migration", "namespaced": true}]}`,
}

// failureReasons are the reasons of a Migration that has not moved its pod.
var failureReasons = []string{"CannotMove", "AlreadyMoving", "Invalid", "NotFound", "Unavailable", "RolledBack", "Cancelled", "PodDeleted", "Error"}

// pluginExitCodes runs kubectl drover into each class of failure, and lists the exit codes. dir is for scratch files.
func (b binary) pluginExitCodes(ctx context.Context, dir string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var lines []string
	try := func(name, args string, migrations handler) error {
		code, err := b.runAgainstCluster(ctx, filepath.Join(dir, "kubeconfig"), args, migrations)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("running %s %s (%s): %w", b.name(), args, name, err)
		}
		lines = append(lines, fmt.Sprintf("%s: %s: %d", b.name(), name, code))
		return nil
	}
	succeeded := finished("Succeeded", "")
	errs := []error{
		try("success", "migrate web", succeeded),
		try("unknown command", "no-such-command", succeeded),
		try("unknown flag", "status --no-such-flag", succeeded),
		try("missing argument", "cancel", succeeded),
		try("too late to cancel", "cancel web", succeeded),
		try("interrupted", "status web", interrupt),
	}
	for _, status := range []int{http.StatusForbidden, http.StatusNotFound, http.StatusUnprocessableEntity, http.StatusServiceUnavailable} {
		errs = append(errs, try("the API server answers "+http.StatusText(status), "migrate web",
			func(w http.ResponseWriter, _ *http.Request, _ *os.Process) { w.WriteHeader(status) }))
	}
	for _, reason := range failureReasons {
		errs = append(errs, try("the Migration fails with "+reason, "migrate web", finished("Failed", reason)))
	}
	return lines, errors.Join(errs...)
}

// finished answers with a Migration that has ended.
func finished(phase, reason string) handler {
	return func(w http.ResponseWriter, _ *http.Request, _ *os.Process) {
		fmt.Fprintf(w, `{"apiVersion": "drover.dev/v1alpha1", "kind": "Migration", "metadata": {"name": "web", "namespace": "default"},
			"status": {"phase": %q, "reason": %q}}`, phase, reason)
	}
}

// runAgainstCluster runs the plugin against a fake API server on loopback, and returns its exit code.
func (b binary) runAgainstCluster(ctx context.Context, config, args string, migrations handler) (int, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	if err := os.WriteFile(config, fmt.Appendf(nil, "---\n"+kubeconfig, listener.Addr()), 0o600); err != nil {
		return 0, err
	}
	cmd := b.command(ctx, append(strings.Fields(args), "--kubeconfig", config, "--namespace", "default")...)
	return runAgainst(cmd, listener, func(w http.ResponseWriter, r *http.Request, p *os.Process) {
		w.Header().Set("Content-Type", "application/json")
		if answer, ok := discovery[r.URL.Path]; ok {
			_, _ = io.WriteString(w, answer) // a failure shows in the exit code
			return
		}
		migrations(w, r, p)
	})
}
