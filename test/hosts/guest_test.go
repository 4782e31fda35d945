//go:build hosts

package hosts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// patience is how long the test waits for anything: an emulation on a busy machine may be slow, and only a fault is slower.
const patience = 15 * time.Minute

// guest is an emulated host. Its first network card is for us alone, with no way out; the second leads to the other guest.
type guest struct {
	name    string
	slot    int    // 1 or 2: the end of the link between the two guests, and the last byte of its address
	cpu     string // QEMU's name of its CPU
	kernel  string // the suffix of its kernel's files in the image
	image   image
	disk    string // what a fresh boot copies
	dir     string // for its disk, its console and its sockets
	cargo   string // a tar that it finds as its second disk
	ssh     int    // port on the loopback by which it is reached
	process *os.Process
	ended   chan struct{} // closed when the process has ended
	shell   *shell

	clock *slowClock // nil if it runs at real speed
	tap   *os.File   // a Kubernetes node's port on the cluster's network, instead of the cargo and the direct link

	pristine string // what drover could leave behind, as it was before it was installed
}

// address is where its peer and its pods' clients find it.
func (g *guest) address() string { return fmt.Sprintf("10.77.0.%d", g.slot) }

// file is one of its files on this machine.
func (g *guest) file(name string) string { return filepath.Join(g.dir, g.name+"."+name) }

// boot starts the guest and waits until it can be logged in to. With fresh it has a new disk.
func (g *guest) boot(ctx context.Context, fresh bool) error {
	if fresh {
		if out, err := exec.CommandContext(ctx, "cp", "--sparse=always", g.disk, g.file("disk")).CombinedOutput(); err != nil {
			return fmt.Errorf("copying the disk of %s: %w: %s", g.name, err, out)
		}
	}
	if err := g.start(ctx); err != nil {
		return fmt.Errorf("booting %s: %w", g.name, err)
	}
	limit, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var err error
	if g.shell, err = logIn(limit, fmt.Sprintf("127.0.0.1:%d", g.ssh), g.image.file("key"), g.ended); err != nil {
		return fmt.Errorf("booting %s: %w; its console:\n%s", g.name, err, tail(g.file("console"), 20))
	}
	return nil
}

func (g *guest) start(ctx context.Context) error {
	if g.ssh == 0 { // the same port for all of its life
		port, err := freePort()
		if err != nil {
			return err
		}
		g.ssh = port
	}
	if err := os.RemoveAll(g.link(g.slot)); err != nil {
		return err
	}
	command, err := g.command()
	if err == nil && g.image.arch == "arm64" {
		command, err = withDeviceTree(ctx, command, g.file("dtb"))
	}
	if err != nil {
		return err
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "QEMU_MODULE_DIR="+filepath.Join(g.qemu(), "lib", machine()+"-linux-gnu/qemu"))
	if g.tap != nil {
		cmd.ExtraFiles = []*os.File{g.tap}
	}
	g.ended, err = spawn(cmd, g.file("qemu"))
	g.process = cmd.Process
	return err
}

// spawn starts a process that can't outlive the test. The channel is closed when it has ended.
func spawn(cmd *exec.Cmd, log string) (chan struct{}, error) {
	out, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGKILL}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // the process dies with the thread that started it
		defer runtime.UnlockOSThread()
		defer close(ended)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // it is ended by a signal, or by itself
		}
	}()
	return ended, <-started
}

// link is the socket of one end of the network between the guests.
func (g *guest) link(slot int) string { return filepath.Join(g.dir, fmt.Sprintf("link%d", slot)) }

// qemu is the /usr of its emulator.
func (g *guest) qemu() string {
	return filepath.Join(filepath.Dir(g.image.dir), map[string]string{"amd64": "qemu", "arm64": "qemu-arm64"}[g.image.arch], "usr")
}

// machine is Debian's name of the architecture in paths.
func machine() string { return map[string]string{"amd64": "x86_64"}[runtime.GOARCH] }

// command starts QEMU with the libraries that it was built for, by their own loader.
func (g *guest) command() ([]string, error) {
	usr := g.qemu()
	libraries := filepath.Join(usr, "lib", machine()+"-linux-gnu")
	system, board, console := "x86_64", "q35", "ttyS0"
	if g.image.arch == "arm64" {
		system, board, console = "aarch64", "virt", "ttyAMA0"
	}
	loaders, err := filepath.Glob(filepath.Join(libraries, "ld-linux-*.so.*"))
	if err != nil || len(loaders) != 1 {
		return nil, fmt.Errorf("QEMU is not in %s: run make test-hosts or make test-arm64", usr)
	}
	kernel := []string{
		"console=" + console, "quiet", "net.ifnames=0", "mitigations=off", "systemd.hostname=" + g.name, "systemd.show_status=0",
	}
	disk := func(file, more string) string { return "file=" + file + ",format=raw,if=virtio" + more }
	var own []string
	if g.tap == nil {
		kernel = append(kernel, "ip=10.0.2.15::10.0.2.2:255.255.255.0::eth0:off", "ip="+g.address()+":::255.255.255.0::eth1:off")
		own = []string{
			"-drive", disk(g.cargo, ",readonly=on"),
			"-netdev", fmt.Sprintf("dgram,id=peer,local.type=unix,local.path=%s,remote.type=unix,remote.path=%s", g.link(g.slot), g.link(3-g.slot)),
		}
	} else {
		kernel = append(kernel, "ip=10.0.2.15:::255.255.255.0::eth0:off", "ip="+g.address()+"::"+gateway+":255.255.255.0::eth1:off")
		own = []string{"-netdev", "tap,id=peer,fd=3"}
	}
	if g.clock != nil && g.image.arch == "amd64" {
		kernel = append(kernel, g.clock.kernelArguments()...)
	}
	if g.clock != nil && g.tap == nil { // a node keeps the time of its control plane
		kernel, own = append(kernel, "audit=0"), append(own, g.clock.rtc()...)
	}
	return slices.Concat(
		[]string{loaders[0], "--library-path", libraries, filepath.Join(usr, "bin/qemu-system-"+system)},
		[]string{"-L", filepath.Join(usr, "share/qemu"), "-L", filepath.Join(usr, "share/seabios")},
		[]string{"-machine", board + ",accel=tcg", "-cpu", g.cpu, "-smp", "1"},
		[]string{"-m", "2048"}, // the largest pod's memory must fit into /run, which gets a fifth of this
		[]string{"-nodefaults", "-no-reboot", "-display", "none", "-device", "virtio-rng-pci"},
		[]string{"-kernel", g.image.file("vmlinuz" + g.kernel), "-initrd", g.image.file("initrd" + g.kernel), "-append", strings.Join(kernel, " ")},
		[]string{"-drive", disk(g.file("disk"), ",cache=unsafe")},
		own,
		[]string{"-netdev", fmt.Sprintf("user,id=us,restrict=on,hostfwd=tcp:127.0.0.1:%d-:22", g.ssh)},
		[]string{"-device", fmt.Sprintf("virtio-net-pci,romfile=,netdev=us,mac=52:54:00:00:00:0%d", g.slot)},
		[]string{"-device", fmt.Sprintf("virtio-net-pci,romfile=,netdev=peer,id=data,mac=52:54:00:00:01:0%d", g.slot)},
		[]string{"-monitor", "unix:" + g.file("monitor") + ",server=on,wait=off", "-serial", "file:" + g.file("console")},
	), nil
}

// setLink plugs the cable of the network between the guests in or out.
func (g *guest) setLink(ctx context.Context, on bool) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", g.file("monitor"))
	if err != nil {
		return fmt.Errorf("the monitor of %s: %w", g.name, err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return err
	}
	position := map[bool]string{true: "on", false: "off"}[on]
	if _, err := fmt.Fprintf(conn, "set_link data %s\nquit_monitor\n", position); err != nil {
		return fmt.Errorf("the monitor of %s: %w", g.name, err)
	}
	// It has obeyed the first when it complains of the second.
	var said strings.Builder
	for !strings.Contains(said.String(), "unknown command") {
		if _, err := io.CopyN(&said, conn, 1); err != nil {
			return fmt.Errorf("the monitor of %s: %w: %s", g.name, err, said.String())
		}
	}
	return nil
}

// halt waits until the guest, which was told to end, has. One that doesn't is an error.
func (g *guest) halt(ctx context.Context) error {
	select {
	case <-g.ended:
	case <-time.After(patience):
		return fmt.Errorf("%s doesn't shut down; its console:\n%s", g.name, tail(g.file("console"), 20))
	case <-ctx.Done():
		return ctx.Err()
	}
	g.shell.close()
	return nil
}

// kill ends the guest at once, as a power cut does.
func (g *guest) kill() error {
	if g.process == nil {
		return nil
	}
	err := g.process.Kill()
	<-g.ended
	if g.shell != nil {
		g.shell.close()
	}
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}

// oops is what its kernel complained of, if anything.
func (g *guest) oops() string {
	console, err := os.ReadFile(g.file("console"))
	if err != nil {
		return err.Error()
	}
	for line := range strings.Lines(string(console)) {
		for _, word := range []string{"BUG:", "Oops", "Kernel panic", "rcu_sched self-detected"} {
			if strings.Contains(line, word) {
				return strings.TrimSpace(line)
			}
		}
	}
	return ""
}

func freePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}

// tail is the end of a file.
func tail(path string, lines int) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
