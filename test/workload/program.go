package workload

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// ProgramImage builds a program that lies below this package, from the module that the working directory is in, and returns
// the tar of a root file system that holds it alone, at its root. dir is where both are put.
func ProgramImage(ctx context.Context, dir, name string) (path string, err error) {
	return ForeignProgramImage(ctx, dir, name, runtime.GOARCH)
}

// ForeignProgramImage is ProgramImage for an architecture, as GOARCH names it.
func ForeignProgramImage(ctx context.Context, dir, name, arch string) (path string, err error) {
	binary := filepath.Join(dir, filepath.Base(name))
	build := exec.CommandContext(ctx, "go", "build", "-o", binary, "github.com/drover-mesh/drover/test/workload/"+name)
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH="+arch)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s, which takes Go and a checkout of drover as the working directory: %w: %s", name, err, lastLines(string(out), 5))
	}
	program, err := os.ReadFile(binary)
	if err != nil {
		return "", err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := w.WriteHeader(&tar.Header{Name: filepath.Base(name), Mode: 0o755, Size: int64(len(program))}); err != nil {
		return "", err
	}
	if _, err := w.Write(program); err != nil {
		return "", err
	}
	if err := w.Close(); err != nil {
		return "", err
	}
	path = binary + ".tar"
	return path, os.WriteFile(path, archive.Bytes(), 0o600)
}
