package tunnel

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

const (
	// devicePrefix starts the name of every tunnel device.
	devicePrefix = "drover-wg"
	// slots is the number of ends that can exist at once.
	slots = 2
)

// end is this host's end of the tunnels of one generation.
type end struct {
	state.Tunnel
	slot    int // selects the device, key file and port
	private wgtypes.Key

	left  bool                           // this node has switched to the newer end
	met   map[string]peerTimes           // by the peer's public key
	aimed map[wgtypes.Key]netip.AddrPort // the endpoint that each peer was last given
	watched
}

// watched is a process that outlives the agent.
type watched struct {
	control net.Conn // nil for a kernel device, or after the process exits
}

// peerTimes records when a peer's key was first seen on the device, the time of the last handshake, and when that was first read.
type peerTimes struct{ since, last, noticed time.Time }

func newEnd(cfg Config, slot int, generation uint64, private wgtypes.Key) *end {
	return &end{
		Tunnel: state.Tunnel{Generation: generation, Key: private.PublicKey().String(), Port: cfg.Port + uint16(slot)},
		slot:   slot, private: private, met: map[string]peerTimes{},
	}
}

func (e *end) device() string { return deviceOf(e.slot) }

func deviceOf(slot int) string { return fmt.Sprint(devicePrefix, slot) }

func (e *end) file(dir string) string { return keyFile(dir, e.slot) }

func keyFile(dir string, slot int) string { return filepath.Join(dir, fmt.Sprintf("%d.json", slot)) }

// saved is the on-disk form of an end.
type saved struct {
	Generation uint64 `json:"generation"`
	Private    string `json:"private"` // in base64
}

func (e *end) save(dir string) error {
	text, err := json.Marshal(saved{e.Generation, e.private.String()})
	if err == nil {
		err = durable.MkdirAll(dir, 0o700)
	}
	if err == nil {
		err = durable.WriteFile(e.file(dir), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("keeping the key of a tunnel: %w", err)
	}
	return nil
}

func loadEnds(cfg Config) (all []*end, err error) {
	for slot := range slots {
		path := keyFile(cfg.Dir, slot)
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var s saved
		if err == nil {
			err = json.Unmarshal(text, &s)
		}
		var key wgtypes.Key
		if err == nil {
			key, err = wgtypes.ParseKey(s.Private)
		}
		if err != nil {
			return nil, fmt.Errorf("reading the key of a tunnel: %w; without the file %s another one is made", err, path)
		}
		all = append(all, newEnd(cfg, slot, s.Generation, key))
	}
	slices.SortFunc(all, func(a, b *end) int { return int(a.Generation) - int(b.Generation) })
	return all, nil
}

// remove deletes the end's device and key file.
func (e *end) remove(dir string) error {
	if err := removeDevice(e.device()); err != nil {
		return err
	}
	if err := os.Remove(e.file(dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing the key of a tunnel: %w", err)
	}
	return nil
}

// removeDevice removes a tunnel's device, which also ends its user-space process. A missing device is not an error.
func removeDevice(name string) error {
	link, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	if err == nil {
		err = netlink.LinkDel(link)
	}
	if err != nil {
		return fmt.Errorf("removing tunnel %s: %w", name, err)
	}
	return nil
}

// Sweep removes everything that Tunnels added to this host's network. It is idempotent.
func Sweep() error {
	errs := []error{unguard()}
	for slot := range slots {
		errs = append(errs, removeDevice(deviceOf(slot)))
	}
	return errors.Join(errs...)
}
