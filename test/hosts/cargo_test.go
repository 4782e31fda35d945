//go:build hosts

package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/drover-mesh/drover/test/workload"
)

// The versions of the package that are installed first, and then.
const (
	firstVersion  = "v0.1.0"
	secondVersion = "v0.1.1"
)

// packCargo makes what a guest finds as its second disk, unless that exists: a tar of what fill puts into the directory.
func packCargo(ctx context.Context, content string, fill func(ctx context.Context, dir string) error) (string, error) {
	cargo := content + ".tar"
	if err := os.Mkdir(content, 0o700); errors.Is(err, os.ErrExist) {
		return cargo, nil
	} else if err != nil {
		return "", err
	}
	if err := fill(ctx, content); err != nil {
		return "", err
	}
	return cargo, run(ctx, "tar", "--create", "--file", cargo, "--directory", content, ".")
}

// packLife adds new.deb and the pods of TestHosts.
func packLife(ctx context.Context, dir string) error {
	if err := pack(ctx, dir, "new.deb", secondVersion); err != nil {
		return fmt.Errorf("packing %s: %w", secondVersion, err)
	}
	tar, err := workload.Image(ctx, func(line string) { say("%s", line) }, "redis-server")
	if err != nil {
		return err
	}
	return errors.Join(
		lean(tar, "usr/bin/redis-server", filepath.Join(dir, "redis.tar")),
		os.WriteFile(filepath.Join(dir, "redis.yaml"), workload.Redis, 0o600),
		packTable(ctx, dir),
	)
}

// pack builds drover of that version and packs it for Debian, quickly rather than tightly.
func pack(ctx context.Context, dir, name, version string) error {
	binary, out := filepath.Join(dir, version), filepath.Join(dir, version+".d")
	if err := run(ctx, "go", "build", "-trimpath", "-ldflags", "-s -w -X main.version="+version, "-o", binary, "../../cmd/drover"); err != nil {
		return err
	}
	if err := run(ctx, "../../configs/package/deb.sh", binary, version, out); err != nil {
		return err
	}
	debs, err := filepath.Glob(filepath.Join(out, "*.deb"))
	if err != nil || len(debs) != 1 {
		return fmt.Errorf("%d packages in %s instead of one", len(debs), out)
	}
	return errors.Join(os.Rename(debs[0], filepath.Join(dir, name)), os.RemoveAll(out), os.Remove(binary))
}

func run(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "DEB_COMPRESSION=gzip")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}
