package pod

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// Container is one OCI container of a pod. It has its own root file system, PID namespace, cgroup and monitor. It
// shares the pod's network, IPC and host name.
type Container struct {
	Name  string      // as in the manifest
	Init  bool        // an init container: runs to completion before the others
	Root  string      // its root file system, mounted and writable
	Image ImageConfig // defaults for what the manifest leaves unset
}

// ImageConfig says how to run an image. It is the "config" object of the OCI image specification (config.md).
type ImageConfig struct {
	Entrypoint, Cmd, Env         []string
	User, WorkingDir, StopSignal string
	Volumes                      map[string]struct{} `json:",omitempty"` // directories that are always writable
}

// ParseImageConfig reads the config object of an OCI image. Empty input or null gives the zero ImageConfig.
func ParseImageConfig(data []byte) (ImageConfig, error) {
	var c ImageConfig
	if len(data) == 0 {
		return c, nil
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return c, fmt.Errorf("reading an image's configuration: %w", err)
	}
	return c, nil
}

// validID matches the IDs that runc and conmon accept and that can't be read as a path.
var validID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,126}$`)

// containerID returns a container's name for runc and conmon. It is unique on this node.
func containerID(uid, container string) string { return uid + "." + container }

// containerPaths locates the files of one container.
type containerPaths struct{ bundle, run, exit, runc string }

func (r *Runtime) container(uid, name string) containerPaths {
	p, id := r.pod(uid), containerID(uid, name)
	return containerPaths{
		bundle: filepath.Join(p.bundles, name),
		run:    filepath.Join(p.run, name),
		exit:   filepath.Join(r.exits(), id),
		runc:   filepath.Join(r.runcRoot(), id),
	}
}

func (p containerPaths) config() string     { return filepath.Join(p.bundle, "config.json") }
func (p containerPaths) log() string        { return filepath.Join(p.bundle, "log") }
func (p containerPaths) gate() string       { return filepath.Join(p.bundle, "gate.sh") }
func (p containerPaths) starts() string     { return filepath.Join(p.bundle, "starts") }
func (p containerPaths) startup() string    { return filepath.Join(p.bundle, "startup") }
func (p containerPaths) restart() string    { return filepath.Join(p.bundle, "restart.json") }
func (p containerPaths) oom() string        { return filepath.Join(p.bundle, "oom") } // named by conmon
func (p containerPaths) lastOOM() string    { return filepath.Join(p.bundle, "last-oom") }
func (p containerPaths) reported() string   { return filepath.Join(p.bundle, "exit-reported") }
func (p containerPaths) criuConfig() string { return filepath.Join(p.run, "criu.conf") }
func (p containerPaths) stopped() string    { return filepath.Join(p.run, "stopped") }
func (p containerPaths) pid() string        { return filepath.Join(p.run, "pid") }
func (p containerPaths) conmonPid() string  { return filepath.Join(p.run, "conmon.pid") }
func (p containerPaths) limits() string     { return filepath.Join(p.run, "limits.json") }
func (p containerPaths) runcLog() string    { return filepath.Join(p.run, "runc.log") }
func (p containerPaths) runcState() string  { return filepath.Join(p.runc, "state.json") }
func (p containerPaths) criuRoot() string   { return filepath.Join(p.runc, "criu-root") }

// podPaths locates the files that a pod's containers share.
type podPaths struct{ bundles, run string }

func (r *Runtime) pod(uid string) podPaths {
	return podPaths{bundles: filepath.Join(r.bundles(), uid), run: filepath.Join(r.config.RunDir, "pods", uid)}
}

// The names under run start with an underscore, so that they can't clash with the directory of a container.
func (p podPaths) spec() string                 { return filepath.Join(p.bundles, "spec.json") }
func (p podPaths) limitsLifted() string         { return p.marker("unsettled") }
func (p podPaths) throttled() string            { return p.marker("throttled") }
func (p podPaths) creating() string             { return filepath.Join(p.run, "_creating") }
func (p podPaths) shm() string                  { return filepath.Join(p.run, "_shm") }
func (p podPaths) namespaces() string           { return filepath.Join(p.run, "_ns") }
func (p podPaths) namespace(kind string) string { return filepath.Join(p.namespaces(), kind) }
func (p podPaths) memory(volume string) string  { return filepath.Join(p.run, "_volumes", volume) }

// marker returns the path of a marker file beside the containers' bundles. Older releases look for it under its plain
// name, so it gets an underscore only if a container has that name.
func (p podPaths) marker(name string) string {
	if info, err := os.Lstat(filepath.Join(p.bundles, name)); err == nil && info.IsDir() {
		name = "_" + name
	}
	return filepath.Join(p.bundles, name)
}

// subPath returns where a container's subPath mount is staged. mount is the index of the volume mount.
func (p podPaths) subPath(container, mount string) string {
	return filepath.Join(p.run, "_subpaths", container, mount)
}
