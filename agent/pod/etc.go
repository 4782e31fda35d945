package pod

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// writeEtcFiles writes a container's /etc/hosts, /etc/hostname and /etc/resolv.conf, as the kubelet does at every
// start. They are ordinary files in its root file system, not mounts, so they move with it without being dumped, and
// the container may replace them.
func (s Spec) writeEtcFiles(root string) error {
	dns, err := s.resolver(resolvConfs()...)
	if err != nil {
		return err
	}
	for name, content := range map[string]string{"hosts": s.hosts(), "hostname": s.Hostname + "\n", "resolv.conf": dns.String()} {
		if err := writeInRoot(root, "/etc", name, content); err != nil {
			return fmt.Errorf("writing /etc/%s: %w", name, err)
		}
	}
	return nil
}

// hosts returns the content of hosts(5), in the kubelet's layout (pkg/kubelet/kubelet_pods.go in
// kubernetes/kubernetes).
func (s Spec) hosts() string {
	var b strings.Builder
	b.WriteString("# Written by drover when the container starts.\n127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n" +
		"fe00::\tip6-localnet\nfe00::\tip6-mcastprefix\nfe00::1\tip6-allnodes\nfe00::2\tip6-allrouters\n")
	names := s.Hostname
	if subdomain := s.Manifest.pod.Spec.Subdomain; subdomain != "" && s.clusterDNS {
		names = fmt.Sprintf("%s.%s.%s\t%[1]s", s.Hostname, subdomain, s.serviceDomain())
	}
	for _, addr := range s.addresses() {
		fmt.Fprintf(&b, "%s\t%s\n", addr, names)
	}
	for _, alias := range s.Manifest.pod.Spec.HostAliases {
		fmt.Fprintf(&b, "%s\t%s\n", alias.IP, strings.Join(alias.Hostnames, "\t"))
	}
	return b.String()
}

// addresses returns the pod's known addresses, Address first.
func (s Spec) addresses() (all []string) {
	for _, addr := range []netip.Addr{s.Address, s.Address6} {
		if addr.IsValid() {
			all = append(all, addr.String())
		}
	}
	return all
}

// writeInRoot replaces a file in a root file system, unless it already has that content. A symbolic link in its place
// is replaced, not followed, because it points to a file that only a host would have.
func writeInRoot(root, dir, name, content string) error {
	at, err := runc.OpenInRoot(root, dir, unix.O_PATH|unix.O_DIRECTORY)
	if errors.Is(err, os.ErrNotExist) {
		// The image lacks the directory. Create it, but not its parents.
		if err = makeInRoot(root, dir); err == nil {
			at, err = runc.OpenInRoot(root, dir, unix.O_PATH|unix.O_DIRECTORY)
		}
	}
	if err != nil {
		return err
	}
	defer at.Close()
	fd := int(at.Fd())
	if now, err := readInRoot(root, path.Join(dir, name), maxAccounts); err == nil && string(now) == content {
		return nil
	}
	next := "." + name + ".drover"
	if err := unix.Unlinkat(fd, next, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	raw, err := unix.Openat(fd, next, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(raw), next)
	_, err = f.WriteString(content)
	err = errors.Join(err, f.Chmod(0o644), f.Close())
	if err == nil {
		err = unix.Renameat(fd, next, fd, name)
	}
	return err
}

func makeInRoot(root, dir string) error {
	at, err := runc.OpenInRoot(root, path.Dir(dir), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer at.Close()
	return unix.Mkdirat(int(at.Fd()), path.Base(dir), 0o755)
}
