// Package backup saves a mesh to an encrypted file, and brings it back after the loss of all servers.
//
// Every node has the whole committed state, so a restore needs the file mainly for the keys. It asks each node for its last
// state, and continues from the newest. No quorum exists until then, so nothing can start, fail over or be removed as stale.
package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"filippo.io/age"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	formatVersion = 1

	maxState   = 256 << 20 // bytes
	maxArchive = maxState + 16<<20
	maxFile    = 1 << 20 // bytes of an identity file, a key file or a passphrase file
	maxFiles   = 32
)

var identityFileName = regexp.MustCompile(`^[a-z][a-z0-9._-]{0,63}$`)

// An Archive is the content of a backup.
type Archive struct {
	Created time.Time
	// Config and Identity are those of the server that made it. Identity maps file names to contents.
	Config   configs.Config
	Identity map[string][]byte
	// Generation is the mesh's recovery generation.
	Generation uint64
	View       state.View
}

// stored is the JSON inside the encryption.
type stored struct {
	Version    int               `json:"version"`
	Created    time.Time         `json:"created"`
	Config     string            `json:"config"`
	Identity   map[string][]byte `json:"identity"`
	Generation uint64            `json:"generation"`
	State      json.RawMessage   `json:"state"`
}

// Take makes an archive from the state and the files of the server that c configures.
func Take(c configs.Config, last *droverv1.LastState, now time.Time) (*Archive, error) {
	v, err := parseState(last.GetSnapshot())
	if err != nil {
		return nil, err
	}
	if r := v.Require(state.LevelTrust, "a backup"); !r.OK {
		return nil, fmt.Errorf("%s; %s", r.Reason, r.Cure)
	}
	if err := checkKeys(c.Identity, v); err != nil {
		return nil, err
	}
	a := &Archive{Created: now.UTC(), Config: c, Identity: map[string][]byte{}, Generation: last.GetGeneration(), View: v}
	entries, err := os.ReadDir(c.Identity)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.IsDir() || !identityFileName.MatchString(e.Name()) {
			continue
		}
		if a.Identity[e.Name()], err = bounded.ReadFile(filepath.Join(c.Identity, e.Name()), maxFile); err != nil {
			return nil, err
		}
	}
	return a, a.check()
}

// checkKeys returns an error unless an identity directory has the keys that the state uses, or is about to use.
func checkKeys(dir string, v state.View) error {
	identity, err := transport.LoadIdentity(dir)
	if err != nil {
		return err
	}
	for _, p := range []state.KeyPurpose{state.KeyCA, state.KeySecrets} {
		for _, id := range []state.Digest{v.Rotation(p).InUse(), v.Rotation(p).New} {
			if id != "" && !slices.ContainsFunc(identity.Keys(p), func(k transport.SharedKey) bool { return k.ID() == id && len(k.Secret) > 0 }) {
				return fmt.Errorf("this node lacks the current %s key; try again later, or on another server", p)
			}
		}
	}
	return nil
}

func (a *Archive) check() error {
	if n, _ := a.View.Node(a.Config.Node); !n.Server || a.Identity["ca.key"] == nil {
		return fmt.Errorf("%s is not a server with the CA key; make backups on a server that has ca.key in its identity directory", a.Config.Node)
	}
	if len(a.Identity) > maxFiles {
		return fmt.Errorf("the identity has %d files, and the limit is %d", len(a.Identity), maxFiles)
	}
	for name := range a.Identity {
		if !identityFileName.MatchString(name) {
			return fmt.Errorf("%.80q is not the name of an identity file", name)
		}
	}
	return nil
}

// Save encrypts the archive, and replaces the file at path with it atomically.
func (a *Archive) Save(path string, to ...age.Recipient) error {
	snapshot, err := snapshotOf(a.View)
	if err != nil {
		return err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, to...)
	if err != nil {
		return err
	}
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false) // manifests must keep their bytes
	err = e.Encode(stored{
		Version: formatVersion, Created: a.Created, Config: string(a.Config.Format()), Identity: a.Identity, Generation: a.Generation, State: snapshot,
	})
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return durable.WriteFile(path, sealed.Bytes(), 0o600)
}

// Load reads a file that [Archive.Save] wrote.
func Load(path string, keys ...age.Identity) (*Archive, error) {
	sealed, err := bounded.ReadFile(path, maxArchive)
	if err != nil {
		return nil, err
	}
	r, err := age.Decrypt(bytes.NewReader(sealed), keys...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, fmt.Errorf("%s was encrypted with another passphrase or key", path)
	}
	var plain []byte
	if err == nil {
		plain, err = io.ReadAll(r)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is damaged, or is not a backup: %w", path, err)
	}
	return parseArchive(plain)
}

func parseArchive(data []byte) (_ *Archive, err error) {
	var s stored
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, fmt.Errorf("the file is not a backup of a mesh: %w", err)
	}
	if s.Version != formatVersion {
		return nil, fmt.Errorf("the backup has format %d, and this version of drover reads format %d", s.Version, formatVersion)
	}
	a := &Archive{Created: s.Created, Identity: s.Identity, Generation: s.Generation}
	if a.Config, err = configs.Parse("the backup's agent.yaml", []byte(s.Config)); err != nil {
		return nil, err
	}
	if a.View, err = parseState(s.State); err != nil {
		return nil, err
	}
	return a, a.check()
}

// parseState reads a snapshot. An empty one is the empty state.
func parseState(snapshot []byte) (state.View, error) {
	if len(snapshot) > maxState {
		return state.View{}, fmt.Errorf("the state takes more than %d MiB", maxState>>20)
	}
	if len(snapshot) == 0 {
		return state.View{}, nil
	}
	m := state.New()
	err := m.Restore(bytes.NewReader(snapshot))
	return m.View(), err
}

func snapshotOf(v state.View) ([]byte, error) {
	var b bytes.Buffer
	err := v.Snapshot(&b)
	return b.Bytes(), err
}
