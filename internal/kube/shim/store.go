package shim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/durable"
)

// Store is the directory with the files of this package, normally [Dir]. Each file has one writer:
//
//	pods/POD/NAME.json    wrapper  the latest [Container] of that name in the Pod object with the UID POD
//	ids/ID                wrapper  link to that file, by containerd's ID of the container
//	copies/KEY/copy.json  agent    a [Copy], beside the files that it has received
//	copies/KEY/pod        either   link with the UID of the copy's Pod object
//	pods/POD/copy         either   link with the KEY. If that copy is missing, the pod has left.
//	uids/UID              agent    link with the KEY of the local copy of a pod of the mesh
//	claims/MOVE/CLAIM     agent    see [ClaimDir]
//	addresses.json        agent    see [Store.SetAddressesInUse]
//	network.json          agent    a [Network]
//
// Wrappers of an older release can run at any time, so the JSON files may only gain optional fields.
type Store string

// maxFile limits the size of a file that is read. A Pod object has at most 3 MiB.
const maxFile = 8 << 20

// Path returns a path in the store.
func (s Store) Path(elem ...string) string { return filepath.Join(string(s), filepath.Join(elem...)) }

// List returns the names in one of the store's directories, sorted.
func (s Store) List(elem ...string) ([]string, error) {
	entries, err := os.ReadDir(s.Path(elem...))
	if Missing(err) {
		return nil, nil
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// ClaimDir returns the directory that receives a copied claim in a move. store is [Dir]. A file system of its own may be mounted
// over the parent directory, so nothing else belongs there. The names must pass [CheckNames].
func ClaimDir(store, move, claim string) string {
	return Store(store).Path("claims", move, claim, "data")
}

// CheckNames fails unless each name is safe as a file name. The names and UIDs of Kubernetes objects are.
func CheckNames(names ...string) error {
	for _, name := range names {
		odd := strings.ContainsFunc(name, func(r rune) bool {
			return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.'
		})
		if name == "" || len(name) > 253 || name[0] == '.' || odd {
			return fmt.Errorf("%.80q is not a valid name: want 1 to 253 letters, digits, dots and dashes", name)
		}
	}
	return nil
}

// Missing reports whether an error means that there is no such file.
func Missing(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

// ReadJSON reads a JSON file of limited size.
func ReadJSON[T any](file string) (v T, err error) {
	f, err := os.Open(file)
	if err != nil {
		return v, err
	}
	defer f.Close()
	if err := json.NewDecoder(io.LimitReader(f, maxFile)).Decode(&v); err != nil {
		return v, fmt.Errorf("reading %s: %w", file, err)
	}
	return v, nil
}

// ReplaceJSON replaces a JSON file atomically. It does not wait for the disk.
func ReplaceJSON[T any](file string, v T) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return durable.Replace(file, data, 0o600)
}

// writeJSON replaces a JSON file durably.
func writeJSON[T any](file string, v T) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(file, data, 0o600)
}

// Link durably creates a symbolic link with a value. It fails with [fs.ErrExist] if the link has another value already.
func Link(file, value string) error {
	if err := durable.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	if err := os.Symlink(value, file); err != nil {
		if has, _ := os.Readlink(file); has != value {
			return err
		}
	}
	return durable.SyncDir(filepath.Dir(file))
}

// SetAddressesInUse records the addresses of pods that have moved. The CNI plugin lets no new pod have one of them.
func (s Store) SetAddressesInUse(addrs []netip.Addr) error {
	addrs = slices.SortedFunc(slices.Values(addrs), netip.Addr.Compare)
	if has, err := s.AddressesInUse(); err == nil && slices.Equal(has, addrs) {
		return nil
	}
	return writeJSON(s.Path("addresses.json"), addrs)
}

// AddressesInUse returns what [Store.SetAddressesInUse] has recorded.
func (s Store) AddressesInUse() ([]netip.Addr, error) {
	return ReadJSON[[]netip.Addr](s.Path("addresses.json"))
}
