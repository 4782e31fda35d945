package doctor

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"unsafe"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Try implements Host.
func (Real) Try(feature Feature, cfg Config) error {
	switch feature {
	case CheckpointRestore:
		return tryCheckpointRestore()
	case TimeNamespace:
		err := inNamespaces(unix.CLONE_NEWTIME, func() error { return nil })
		if errors.Is(err, unix.EINVAL) { // unshare(2) doesn't know the flag
			err = fmt.Errorf("this kernel lacks it: %w", err)
		}
		return err
	case Userfaultfd:
		return tryUserfaultfd()
	case PagemapScan:
		return tryPagemapScan()
	case Overlay:
		return tryOverlay(cfg.StateDir)
	case Veth:
		return tryLink(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "probe0"}, PeerName: "probe1"})
	case VXLAN:
		return tryLink(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "probe0"}, VxlanId: 1, Port: 4789})
	case WireGuard:
		return tryLink(&netlink.Wireguard{LinkAttrs: netlink.LinkAttrs{Name: "probe0"}})
	case OverlayPort:
		return tryOverlayPort(cfg)
	case TUN:
		return tryLink(&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: "probe0"}, Mode: netlink.TUNTAP_MODE_TUN})
	case PolicyRouting:
		return inNamespaces(unix.CLONE_NEWNET, func() error {
			rule := netlink.NewRule()
			rule.Table, rule.Priority, rule.Family = 4088, 4088, netlink.FAMILY_V4
			return explain(netlink.RuleAdd(rule))
		})
	case SocketDestroy:
		return inNamespaces(unix.CLONE_NEWNET, trySocketDestroy)
	case bbr:
		return tryBBR()
	case NFTables:
		return inNamespaces(unix.CLONE_NEWNET, tryNFTables)
	case addressTranslation:
		return inNamespaces(unix.CLONE_NEWNET, tryNAT)
	case NFTablesNetdev:
		return inNamespaces(unix.CLONE_NEWNET, tryNFTablesNetdev)
	}
	return fmt.Errorf("%s: unknown feature", feature)
}

// inNamespaces runs f on a dedicated thread in new namespaces. The thread is never unlocked, so it exits and takes the
// namespaces with it.
func inNamespaces(namespaces int, f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			// The main thread never exits, and /proc/self shows its namespaces. Keep it locked, so that the retry gets another thread.
			done <- inNamespaces(namespaces, f)
			runtime.UnlockOSThread()
			return
		}
		if err := unix.Unshare(namespaces); err != nil {
			done <- explain(fmt.Errorf("creating namespaces for the test: %w", err))
			return
		}
		done <- f()
	}()
	return <-done
}

// explain adds the meaning of the errors that a kernel returns for an unsupported or forbidden feature.
func explain(err error) error {
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EAFNOSUPPORT), errors.Is(err, unix.EPROTONOSUPPORT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENOSYS):
		return fmt.Errorf("this kernel lacks it: %w", err)
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("not permitted to test it: %w", err)
	}
	return err
}

func tryLink(link netlink.Link) error {
	return inNamespaces(unix.CLONE_NEWNET, func() error { return explain(netlink.LinkAdd(link)) })
}

// trySocketDestroy asks the kernel to destroy a connection that doesn't exist.
func trySocketDestroy() error {
	missing := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	if err := netlink.SocketDestroy(missing, missing); !errors.Is(err, unix.ENOENT) {
		return explain(err)
	}
	return nil
}

// tryBBR selects BBR for a socket, which also loads its module.
func tryBBR() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return explain(err)
	}
	defer unix.Close(fd)
	if err = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr"); errors.Is(err, unix.ENOENT) {
		err = unix.EOPNOTSUPP
	}
	return explain(err)
}

func tryNFTables() error {
	var conn nftables.Conn
	conn.AddTable(&nftables.Table{Name: "drover-doctor", Family: nftables.TableFamilyINet})
	return explain(conn.Flush())
}

// tryNFTablesNetdev creates an ingress chain on a device, and a set whose elements time out.
func tryNFTablesNetdev() error {
	var conn nftables.Conn
	table := conn.AddTable(&nftables.Table{Name: "drover-doctor", Family: nftables.TableFamilyNetdev})
	set := &nftables.Set{Table: table, Name: "leased", KeyType: nftables.TypeIFName, HasTimeout: true}
	if err := conn.AddSet(set, nil); err != nil {
		return err
	}
	conn.AddChain(&nftables.Chain{
		Table: table, Name: "lo", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookIngress, Priority: nftables.ChainPriorityFilter, Device: "lo",
	})
	return explain(conn.Flush())
}

// tryNAT uses each kind of expression that Services and egress need, and lists the tracked connections.
func tryNAT() error {
	var conn nftables.Conn
	fib, reject := &expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true}, &expr.Reject{Type: unix.NFT_REJECT_TCP_RST}
	for family, uses := range map[nftables.TableFamily][]expr.Any{
		nftables.TableFamilyIPv4: {fib, &expr.Dup{RegAddr: 1}, reject},
		nftables.TableFamilyINet: {
			fib, &expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Socket{Key: expr.SocketKeyTransparent, Register: 2},
			&expr.Hash{SourceRegister: 1, DestRegister: 1, Length: 4, Modulus: 2},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1}, &expr.Masq{}, reject,
		},
	} {
		table := conn.AddTable(&nftables.Table{Name: "drover-doctor", Family: family})
		conn.AddChain(&nftables.Chain{Table: table, Name: "nat", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource})
		conn.AddRule(&nftables.Rule{Table: table, Chain: conn.AddChain(&nftables.Chain{Table: table, Name: "unused"}), Exprs: uses})
	}
	_, err := netlink.ConntrackTableList(netlink.ConntrackTable, unix.AF_INET)
	return explain(errors.Join(err, conn.Flush()))
}

// tryOverlay mounts an overlay in a private mount namespace, with its layers on the file system that pods would use.
func tryOverlay(stateDir string) (err error) {
	dir, err := os.MkdirTemp(existingAncestor(stateDir), ".drover-doctor-")
	if err != nil {
		return fmt.Errorf("creating a directory for layers: %w", err)
	}
	// The kernel creates a mode 000 directory in the work directory, which only root can remove.
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, sub := range []string{"lower", "upper", "work", "merged"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o700); err != nil {
			return fmt.Errorf("creating a directory for layers: %w", err)
		}
	}
	return inNamespaces(unix.CLONE_NEWNS|unix.CLONE_FS, func() (err error) {
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return fmt.Errorf("making the test's mounts private: %w", err)
		}
		merged := filepath.Join(dir, "merged")
		options := fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", dir)
		if err := unix.Mount("overlay", merged, "overlay", 0, options); err != nil {
			return explain(fmt.Errorf("mounting an overlay in %s: %w", existingAncestor(stateDir), err))
		}
		// The namespace lasts until the kernel reaps the thread, but the directory must be free before that.
		defer func() { err = errors.Join(err, unix.Unmount(merged, unix.MNT_DETACH)) }()
		if err := os.WriteFile(filepath.Join(merged, "probe"), nil, 0o600); err != nil {
			return fmt.Errorf("writing to an overlay: %w", err)
		}
		return nil
	})
}

// tryCheckpointRestore calls PR_SET_MM_MAP_SIZE, which kernel/sys.c supports only with CONFIG_CHECKPOINT_RESTORE.
func tryCheckpointRestore() error {
	var size uint32
	if err := unix.Prctl(unix.PR_SET_MM, unix.PR_SET_MM_MAP_SIZE, uintptr(unsafe.Pointer(&size)), 0, 0); err != nil {
		return fmt.Errorf("this kernel lacks it: %w", err)
	}
	return nil
}

// userModeOnly is UFFD_USER_MODE_ONLY of linux/userfaultfd.h.
const userModeOnly = 1

func tryUserfaultfd() error {
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC|unix.O_NONBLOCK|userModeOnly, 0, 0)
	if errno != 0 {
		return explain(fmt.Errorf("userfaultfd: %w", errno))
	}
	return unix.Close(int(fd))
}

// pmScanArg is struct pm_scan_arg of linux/fs.h.
type pmScanArg struct {
	size, flags, start, end, walkEnd, vec, vecLen, maxPages             uint64
	categoryInverted, categoryMask, categoryAnyofMask, returnCategories uint64
}

// pagemapScan is PAGEMAP_SCAN of linux/fs.h: _IOWR('f', 16, struct pm_scan_arg), here with the struct's 96 bytes.
const pagemapScan = 3<<30 | 96<<16 | 'f'<<8 | 16

// tryPagemapScan asks for the present pages of an empty range.
func tryPagemapScan() error {
	pagemap, err := os.Open("/proc/self/pagemap")
	if err != nil {
		return err
	}
	defer pagemap.Close()
	const pageIsPresent = 1 << 3
	arg := pmScanArg{size: 96, categoryMask: pageIsPresent}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, pagemap.Fd(), pagemapScan, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		if errno == unix.ENOTTY {
			return fmt.Errorf("this kernel lacks it: %w", errno)
		}
		return fmt.Errorf("PAGEMAP_SCAN: %w", errno)
	}
	return nil
}
