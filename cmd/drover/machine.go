package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/configs"
)

// machine is the host as mesh init and mesh join see it.
type machine interface {
	Hostname() (string, error)
	// AddressTo returns the host's source address for a destination, or its only address if there is no route.
	AddressTo(netip.Addr) (netip.Addr, error)
	// Listen checks that the agent can listen on the addresses in c.
	Listen(c configs.Config) error
	// Examine runs the host checks, including those of the pod network if c has one.
	Examine(ctx context.Context, c configs.Config) doctor.Report
	// StartAgent starts the agent with that configuration file and enables it at boot. It returns errNoSupervisor if the host has
	// no service for it.
	StartAgent(ctx context.Context, config string) error
}

// errNoSupervisor means that the host has no service manager that can start the agent.
var errNoSupervisor = errors.New("systemd is not running, or does not have the unit " + agentUnit)

// agentUnit is the unit in configs/systemd. It reads unitConfig.
const (
	agentUnit  = "drover-agent.service"
	unitConfig = "/etc/drover/agent.yaml"
)

// realMachine is the host that drover runs on.
type realMachine struct{}

func (realMachine) Hostname() (string, error) { return os.Hostname() }

func (realMachine) AddressTo(to netip.Addr) (netip.Addr, error) {
	// Connecting a UDP socket sends nothing: the kernel only looks up the route and picks the source address.
	conn, err := net.Dial("udp4", netip.AddrPortFrom(to, 9).String())
	if errors.Is(err, syscall.ENETUNREACH) {
		return onlyAddress()
	}
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	local, ok := conn.LocalAddr().(*net.UDPAddr)
	if !ok {
		return netip.Addr{}, fmt.Errorf("unexpected local address type %T", conn.LocalAddr())
	}
	return local.AddrPort().Addr().Unmap(), nil
}

var errNoIPv4 = errors.New("it has no IPv4 address")

// onlyAddress returns the host's IPv4 address if it has exactly one. It is used when there is no default route.
func onlyAddress() (netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Addr{}, err
	}
	var found []netip.Addr
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() && p.Addr().IsGlobalUnicast() {
			found = append(found, p.Addr())
		}
	}
	if len(found) == 0 {
		return netip.Addr{}, errNoIPv4
	} else if len(found) > 1 {
		return netip.Addr{}, fmt.Errorf("it has no default route, and %d addresses: %v", len(found), found)
	}
	return found[0], nil
}

func (realMachine) Listen(c configs.Config) error {
	if c.Tunnelled() { // the agent adds its address
		c.Address, c.Gossip = netip.AddrPortFrom(netip.IPv4Unspecified(), c.Address.Port()), netip.AddrPortFrom(netip.IPv4Unspecified(), c.Gossip.Port())
	}
	for _, addr := range []netip.AddrPort{c.Address, c.Gossip} {
		socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
		if err != nil {
			return err
		}
		_ = socket.Close()
	}
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(c.Gossip))
	if err != nil {
		return err
	}
	return listener.Close()
}

func (realMachine) Examine(ctx context.Context, c configs.Config) doctor.Report {
	settings := hostSettings(c)
	settings.File = unitConfig // any file name marks the settings as final, so conflicts fail instead of warn
	return doctor.Examine(ctx, doctor.Real{}, settings)
}

func (realMachine) StartAgent(ctx context.Context, config string) error {
	// sd_booted(3): this directory exists if systemd is the init system.
	if info, err := os.Lstat("/run/systemd/system"); err != nil || !info.IsDir() || config != unitConfig {
		return errNoSupervisor
	}
	if exec.CommandContext(ctx, "systemctl", "cat", agentUnit).Run() != nil {
		return errNoSupervisor
	}
	out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", agentUnit).CombinedOutput()
	if err != nil {
		return fmt.Errorf("systemctl enable --now %s: %w: %s", agentUnit, err, strings.TrimSpace(string(bytes.ToValidUTF8(out, nil))))
	}
	return nil
}
