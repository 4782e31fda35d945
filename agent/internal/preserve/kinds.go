package preserve

// A kind's name travels between agents and is stored in checkpoints, so it never changes.
const (
	AcceptQueues       Kind = "accept-queues"
	BranchTargets      Kind = "branch-targets"
	ClosingConnections Kind = "closing-connections"
	EventDescriptors   Kind = "event-descriptors"
	InodeNumbers       Kind = "inode-numbers"
	InodeOwners        Kind = "inode-owners"
	Inotify            Kind = "inotify"
	LoopbackTCP        Kind = "loopback-tcp"
	MappedLocks        Kind = "mapped-lock"
	NamedPipes         Kind = "named-pipes"
	OpenPorts          Kind = "open-ports"
	PacketFilter       Kind = "packet-filter"
	PassedStartupProbe Kind = "passed-startup-probe"
	ProcFiles          Kind = "proc-files"
	ProcessSettings    Kind = "process-settings"
	RemappedPorts      Kind = "remapped-ports"
	ReplacedMounts     Kind = "replaced-mount"
	ScalableVectors    Kind = "scalable-vectors"
	SemaphoreUndo      Kind = "semaphore-undo"
	SidecarSockets     Kind = "sidecar-sockets"
	SocketPaths        Kind = "socket-paths"
	SocketState        Kind = "socket-state"
	StoppedProcesses   Kind = "stopped-processes"
	SystemVState       Kind = "system-v-state"
	Terminals          Kind = "terminals"
	Timers             Kind = "timers"
	TmpfsAttributes    Kind = "tmpfs-attributes"
	UnixIdentity       Kind = "unix-identity"
	WaitingConnections Kind = "waiting-connections"
	Waits              Kind = "waits"
)

// rules returns every kind of state that some nodes can't keep, in alphabetical order.
func rules() []rule {
	return []rule{
		{
			kind: AcceptQueues, patch: "unix-sockets", modules: "the current drover, drover-criu, and Linux 6.9 or newer with BTF", refuse: true,
			what: "connections from other hosts that wait to be accepted", effect: "they would be reset",
		},
		{
			kind: BranchTargets, patch: "branch-protection", arch: "arm64", refuse: true,
			what: "the CPU's branch target checks (BTI)", effect: "it would lose that protection, or crash",
		},
		{
			kind: ClosingConnections, modules: "the kernel modules sch_ingress, cls_u32, act_mirred, nf_tables and nft_dup_netdev",
			what: "connections that it has closed with unsent data", effect: "they are reset",
		},
		{
			kind: EventDescriptors, patch: "event-descriptors",
			what: "an eventfd semaphore, a large eventfd count or an EPOLLONESHOT entry", effect: "events are lost or repeated",
		},
		{kind: InodeNumbers, what: "files whose inode numbers must stay the same", effect: "the numbers change, and SQLite refuses to write to an open database"},
		{
			kind: InodeOwners, patch: "inode-owners",
			what: "pipes or sockets that belong to a user other than root", effect: "it can no longer reopen such a pipe, or share a port with such a socket",
		},
		{kind: Inotify, patch: "inotify-overflow", what: "inotify watches", effect: "unread events are lost without IN_Q_OVERFLOW"},
		{
			kind: LoopbackTCP, modules: "the kernel module nf_tables",
			what: "TCP connections within the pod", effect: "with data in transit, they are reset or the move fails",
		},
		{kind: MappedLocks, patch: "mapped-locks", harms: true, what: "a lock on a mapped file", effect: "it is lost, so another process can corrupt the file"},
		{kind: NamedPipes, patch: "named-pipes", what: "a named pipe", effect: "without a writer, it reports a hang-up"},
		{kind: OpenPorts, what: "a ping socket, or a port below 1024 without NET_BIND_SERVICE", effect: "it can't open another", target: true},
		{kind: PacketFilter, patch: "socket-users", what: "nftables or iptables rules", effect: "they would be lost", refuse: true},
		{kind: PassedStartupProbe, what: "a startup probe that has passed", effect: "it runs again, and may restart the container", target: true},
		{kind: ProcFiles, patch: "proc-files", what: "a thread's file in /proc open", effect: "it gets the file of the whole process"},
		{
			kind: ProcessSettings, patch: "process-settings",
			what: "settings such as CPU affinity, I/O priority or timer slack", effect: "they are reset",
		},
		{kind: RemappedPorts, what: "connections to which its node has given another source port", effect: "they are reset", target: true},
		{kind: ReplacedMounts, harms: true, what: "a subPath mount whose source was replaced", effect: "it shows another file"},
		{
			kind: ScalableVectors, patch: "wide-vectors", arch: "arm64", refuse: true,
			what: "SVE registers", effect: "it could continue with wrong data",
		},
		{
			kind: SemaphoreUndo, patch: "process-settings", harms: true,
			what: "System V semaphores in use", effect: "SEM_UNDO adjustments are lost, which can leave a lock taken forever",
		},
		{kind: SidecarSockets, patch: "unix-sockets", what: "a unix socket connected to another container", effect: "the restore would fail", refuse: true},
		{
			kind: SocketPaths, patch: "unix-vfs-names", refuse: true,
			what: "a unix socket that was renamed or linked", effect: "it would take no more connections",
		},
		{kind: SocketState, patch: "socket-state", what: "options of IP sockets", effect: "the less common options, multicast memberships and pending errors are lost"},
		{
			kind: StoppedProcesses, patch: "stopped-tasks", refuse: true,
			what: "a stopped state under cgroup v1", effect: "the dump would hang; continue the process with SIGCONT",
		},
		{
			kind: SystemVState, patch: "xsi-state",
			what: "System V queues or semaphores", effect: "queue sizes and sem_otime are reset",
		},
		{kind: Terminals, patch: "terminals", what: "pseudo-terminals", effect: "only a session's leader keeps its controlling terminal, and unread data is garbled"},
		{
			kind: Timers, patch: "timers",
			what: "a timerfd that watches for changes of the wall clock", effect: "it can fire early",
		},
		{kind: TmpfsAttributes, what: "ACLs or extended attributes in a tmpfs", effect: "they are lost", harms: true},
		{kind: UnixIdentity, patch: "unix-sockets", what: "named unix sockets", effect: "their peers appear as root, and without an address"},
		{kind: WaitingConnections, patch: "unix-sockets", what: "connections that wait to be accepted", effect: "they would be lost", refuse: true},
		{kind: Waits, patch: "waits", what: "sleeping calls such as nanosleep or poll", effect: "they fail with EINTR"},
	}
}
