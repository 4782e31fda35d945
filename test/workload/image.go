// Package workload has real programs for pods to run, out of the distribution's own packages, and clients that
// notice if anything happens to their connection.
package workload

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cacheDir keeps root file systems between runs: they cost some seconds and a download each.
const cacheDir = "/var/cache/drover/images"

// staleAfter is when a cached root file system is built anew, so that security updates arrive.
const staleAfter = 7 * 24 * time.Hour

// Image returns the tar of a root file system that holds these packages of the distribution that this host runs, and what
// they depend on. It needs root and mmdebstrap. progress is told when that takes a while.
func Image(ctx context.Context, progress func(string), packages ...string) (path string, err error) {
	release, err := readRelease()
	if err != nil {
		return "", err
	}
	return release.image(ctx, progress, packages)
}

// TrixieImage is Image with the packages of Debian 13, whatever this host runs.
func TrixieImage(ctx context.Context, progress func(string), packages ...string) (path string, err error) {
	return ForeignImage(ctx, progress, runtime.GOARCH, packages...)
}

// ForeignImage is TrixieImage for amd64 or arm64.
func ForeignImage(ctx context.Context, progress func(string), arch string, packages ...string) (path string, err error) {
	keyring := "/usr/share/keyrings/debian-archive-keyring.gpg"
	if _, err := os.Stat(keyring); err != nil { // Ubuntu has the package, but does not install it
		dir, err := os.MkdirTemp("", "drover-keyring-")
		if err != nil {
			return "", err
		}
		defer func() { _ = os.RemoveAll(dir) }()
		fetch := exec.CommandContext(ctx, "sh", "-ec", "chmod 755 .; apt-get download debian-archive-keyring; dpkg-deb --extract *.deb .")
		fetch.Dir, keyring = dir, dir+keyring
		if out, err := fetch.CombinedOutput(); err != nil {
			return "", fmt.Errorf("fetching Debian's keys: %w: %s; run: apt install debian-archive-keyring", err, lastLines(string(out), 5))
		}
	}
	// base-files has the links /bin and /lib64, without which no program starts.
	return release{codename: "trixie", components: "main", arch: arch}.image(ctx, progress, packages, "--keyring="+keyring, "--include=base-files")
}

func (r release) image(ctx context.Context, progress func(string), packages []string, options ...string) (path string, err error) {
	if err := os.MkdirAll(cacheDir, 0o755); err != nil {
		return "", err
	}
	key := strings.Join(packages, " ")
	if r.arch != "" && r.arch != runtime.GOARCH {
		key, options = key+" "+r.arch, append(options, "--architectures="+r.arch, "--skip=check/qemu")
	}
	sum := sha256.Sum256([]byte(key))
	path = filepath.Join(cacheDir, fmt.Sprintf("%s-%s-%x.tar", r.codename, packages[0], sum[:4]))
	unlock, err := lock(path + ".lock")
	if err != nil {
		return "", err
	}
	defer unlock()
	if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) < staleAfter {
		return path, nil
	}
	progress(fmt.Sprintf("building a root file system with %s from the packages of %s", strings.Join(packages, ", "), r.codename))
	partial := path + ".partial.tar"
	defer func() { _ = os.Remove(partial) }() // it is there only if something failed
	args := []string{"--quiet", "--mode=root", "--variant=extract", "--format=tar", "--aptopt=APT::Install-Recommends false",
		"--include=" + strings.Join(packages, ","), "--components=" + r.components, r.codename, partial}
	cmd := exec.CommandContext(ctx, "mmdebstrap", slices.Concat(options, args)...)
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		if errors.Is(err, exec.ErrNotFound) {
			return "", errors.New("mmdebstrap is not installed; run: apt install mmdebstrap")
		}
		return "", fmt.Errorf("building a root file system with mmdebstrap: %w: %s", err, lastLines(string(out), 5))
	}
	return path, os.Rename(partial, path)
}

type release struct{ codename, components, arch string }

func readRelease() (release, error) {
	text, err := os.ReadFile("/etc/os-release")
	if err != nil {
		return release{}, err
	}
	values := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[name] = strings.Trim(value, `"`)
		}
	}
	r := release{codename: values["VERSION_CODENAME"], components: "main"}
	if values["ID"] == "ubuntu" {
		r.components = "main,universe"
	}
	if r.codename == "" || !slices.Contains([]string{"debian", "ubuntu"}, values["ID"]) {
		return release{}, fmt.Errorf("the workloads come from Debian's or Ubuntu's packages, and this is %s", values["PRETTY_NAME"])
	}
	return r, nil
}

// lock keeps two builders of one file apart.
func lock(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
