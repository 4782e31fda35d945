package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/drover-mesh/drover/agent/tunnel/offload"
	"github.com/drover-mesh/drover/internal/traversal"
)

// controls is the directory of the control sockets of user-space WireGuard devices. wg(8) uses it too.
const controls = "/var/run/wireguard"

const (
	// processAlias marks the device of a process that works with nodes behind NAT.
	processAlias = "drover tunnel 2"
	// ready is the line that the process prints once its device works.
	ready = "ready"
	// startWithin is the timeout for that line.
	startWithin = 10 * time.Second
)

// start runs a user-space device process in its own session and waits until it is ready. The process outlives the caller.
func start(ctx context.Context, command []string) error {
	heard, said, err := os.Pipe()
	if err != nil {
		return err
	}
	defer heard.Close()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = said, said, "/"
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")} // omit the agent's own variables, such as NOTIFY_SOCKET
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	_ = said.Close()
	if err != nil {
		return fmt.Errorf("starting its process: %w", err)
	}
	go func() { _ = cmd.Wait() }() // watch detects the exit through the control socket
	if err := heard.SetReadDeadline(time.Now().Add(startWithin)); err != nil {
		return errors.Join(err, cmd.Process.Kill())
	}
	stop := context.AfterFunc(ctx, func() { _ = heard.SetReadDeadline(time.Now()) })
	defer stop()
	text, err := io.ReadAll(heard)
	if line := strings.TrimSpace(string(text)); line != ready {
		return errors.Join(fmt.Errorf("starting its process: it says %q", line), err, cmd.Process.Kill())
	}
	return nil
}

// Run is the main function of a user-space WireGuard device with the given name. It prints one line to standard output when it
// is ready, and returns when the device is removed.
func Run(name string) error { return run(name, new(traversal.Socket), func(*device.Device) {}) }

// RunHidden is Run for a node that accepts no connections. It takes the plans for its paths at the socket control.
func RunHidden(name, control string) error {
	listener, err := traversal.ListenControl(control)
	if err != nil {
		return err
	}
	defer listener.Close()
	var d *device.Device
	bind := traversal.NewBind(func(key []byte) {
		if peer := d.LookupPeer(device.NoisePublicKey(key)); peer != nil {
			peer.SendKeepalive()
		}
	})
	return run(name, bind, func(made *device.Device) {
		d = made
		d.DisableSomeRoamingForBrokenMobileSemantics() // endpoints only name the peers
		go func() {
			traversal.Serve(listener, bind)
			d.Close()
		}()
	})
}

// avoidOOMKiller is for a process that pods depend on. If the write is not permitted, the agent restarts the process after a kill.
func avoidOOMKiller() { _ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0) }

func run(name string, bind conn.Bind, made func(*device.Device)) error {
	avoidOOMKiller()
	link, err := tun.CreateTUN(name, device.DefaultMTU)
	if err != nil {
		return fmt.Errorf("making device %s: %w", name, err)
	}
	if err := netlink.LinkSetAlias(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}}, processAlias); err != nil {
		return fmt.Errorf("marking device %s: %w", name, err)
	}
	if link, err = offload.Over(link); err != nil {
		return fmt.Errorf("making device %s: %w", name, err)
	}
	d := device.NewDevice(link, bind, device.NewLogger(device.LogLevelError, name+": "))
	defer d.Close()
	made(d)
	socket, err := ipc.UAPIOpen(name)
	if err != nil {
		return fmt.Errorf("opening the control of %s: %w", name, err)
	}
	listener, err := ipc.UAPIListen(name, socket)
	if err != nil {
		return fmt.Errorf("opening the control of %s: %w", name, err)
	}
	defer listener.Close()
	if err := detach(); err != nil {
		return err
	}
	failed := make(chan error, 1)
	go func() { failed <- serve(listener, d) }()
	select {
	case <-d.Wait():
		return nil
	case err := <-failed:
		return err
	}
}

// serve handles configuration requests for the device.
func serve(listener net.Listener, d *device.Device) error {
	for {
		c, err := listener.Accept()
		if err != nil {
			return err
		}
		go d.IpcHandle(c)
	}
}

// detach tells the parent process that the device is ready, and closes the pipe to it.
func detach() error {
	if _, err := fmt.Println(ready); err != nil {
		return err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	for _, fd := range []int{unix.Stdout, unix.Stderr} {
		if err := unix.Dup3(int(null.Fd()), fd, 0); err != nil {
			return err
		}
	}
	return nil
}
