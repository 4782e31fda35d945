package confine

import (
	"slices"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// capabilities returns the names in linux/capability.h, by number.
func capabilities() []string {
	return strings.Fields(`CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE
		NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE
		SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE
		AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF
		CHECKPOINT_RESTORE`)
}

// granted returns the capabilities that a container's processes can have. It includes those that are newer than this program,
// because runc does not drop one that it doesn't know.
func granted(c *specs.LinuxCapabilities) uint64 {
	set := ^uint64(0)
	for number, name := range capabilities() {
		if c != nil && !slices.Contains(c.Bounding, "CAP_"+name) {
			set &^= 1 << number
		}
	}
	return set
}

func capabilityNames(set uint64) string {
	var names []string
	for number, name := range capabilities() {
		if set&(1<<number) != 0 {
			names = append(names, "CAP_"+name)
		}
	}
	return strings.Join(names, ", ")
}
