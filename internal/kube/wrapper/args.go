package wrapper

import (
	"cmp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// call is a runc command line: OPTIONS COMMAND [FLAGS] ID [ARGS].
type call struct {
	all     []string
	options []string // before the command
	command string
	rest    []string          // after the command
	values  map[string]string // of options and flags, by their long names; "" for those that take none
	id      string
	args    []string
}

// valueFlag returns the long name of an option or flag that takes a value, or "". It knows those of the commands that the wrapper
// handles itself.
func valueFlag(command, name string) string {
	var flags []string
	switch command {
	case "":
		flags = []string{"root", "log", "log-format", "criu", "rootless"}
	case "create", "run":
		flags = []string{"bundle b", "pid-file", "console-socket", "pidfd-socket", "preserve-fds"}
	case "exec":
		flags = []string{
			"process p", "pid-file", "console-socket", "pidfd-socket", "preserve-fds", "cwd", "env e", "user u", "additional-gids g",
			"process-label", "apparmor", "cap c", "cgroup",
		}
	case "ps":
		flags = []string{"format f"}
	case "update":
		flags = []string{"resources r"}
	case "checkpoint":
		flags = []string{"image-path", "work-path", "parent-path", "page-server", "status-fd", "manage-cgroups-mode", "empty-ns"}
	}
	for _, flag := range flags {
		if long, short, _ := strings.Cut(flag, " "); name == long || name == short && short != "" {
			return long
		}
	}
	return ""
}

// parse splits a command line. It never fails: runc reports what is wrong with one.
func parse(all []string) call {
	c := call{all: all, values: map[string]string{}}
	rest := c.flags(all)
	if c.options = all[:len(all)-len(rest)]; len(rest) == 0 {
		return c
	}
	c.command, c.rest = rest[0], rest[1:]
	if rest = c.flags(c.rest); len(rest) > 0 {
		c.id, c.args = rest[0], rest[1:]
	}
	return c
}

// flags reads the flags at the start of args, and returns what follows them.
func (c call) flags(args []string) []string {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		name, value, joined := strings.Cut(strings.TrimLeft(args[0], "-"), "=")
		args = args[1:]
		if long := valueFlag(c.command, name); long != "" {
			if name = long; !joined && len(args) > 0 {
				value, args = args[0], args[1:]
			}
		}
		c.values[name] = value
	}
	return args
}

// systemd reports whether runc has systemd create the cgroups.
func (c call) systemd() bool {
	value, set := c.values["systemd-cgroup"]
	return set && value != "false"
}

// root returns runc's state directory.
func (c call) root() string { return cmp.Or(c.values["root"], "/run/runc") }

// signal returns the signal of a kill command.
func (c call) signal() unix.Signal {
	if len(c.args) == 0 {
		return unix.SIGTERM
	}
	if n, err := strconv.ParseUint(c.args[0], 10, 7); err == nil {
		return unix.Signal(n)
	}
	return unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(c.args[0]), "SIG"))
}
