// Package credential reads and writes a user's credential file, and connects to the servers that it names.
package credential

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/yamlfile"
	"github.com/drover-mesh/drover/transport"
)

const (
	version    = 1
	maxSize    = 64 << 10
	maxServers = 64
)

// file is the stored form. The user's name, role and expiry are in the mesh's state.
type file struct {
	Version     int      `yaml:"version"`
	Servers     []server `yaml:"servers"`
	Key         string   `yaml:"key"`         // an Ed25519 seed, in base64
	Authorities string   `yaml:"authorities"` // PEM
}

type server struct {
	Name       string `yaml:"name"`
	Address    string `yaml:"address"`
	Generation uint64 `yaml:"generation,omitempty"`
}

// A Credential lets a user connect to the servers of one mesh.
type Credential struct{ servers []transport.UserDialer }

// Encode returns the file for a new user and its key.
func Encode(created *droverv1.CreateUserResponse, key ed25519.PrivateKey) ([]byte, error) {
	f := file{Version: version, Key: base64.StdEncoding.EncodeToString(key.Seed()), Authorities: created.GetAuthorities()}
	for _, s := range created.GetServers() {
		f.Servers = append(f.Servers, server{Name: s.GetName(), Address: s.GetAddress(), Generation: s.GetGeneration()})
	}
	body, err := yaml.Marshal(f)
	if err != nil {
		return nil, fmt.Errorf("encoding the credential: %w", err)
	}
	u := created.GetUser()
	return fmt.Appendf(nil, "# drover credential %s of %s %s, valid until %s. Keep it secret.\n%s",
		u.GetId(), u.GetRole(), u.GetName(), u.GetExpires().AsTime().Format(time.RFC3339), body), nil
}

// Load reads a credential. A name without a slash is first looked up as drover/contexts/NAME.yaml in the user's configuration
// directory, so that a file in the working directory can't replace it.
func Load(name string) (*Credential, error) {
	paths := []string{name}
	if dir, err := os.UserConfigDir(); err == nil && !strings.Contains(name, "/") {
		paths = []string{filepath.Join(dir, "drover", "contexts", strings.TrimSuffix(name, ".yaml")+".yaml"), name}
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil || path == name && !errors.Is(err, fs.ErrNotExist) {
			return loadFile(path)
		}
	}
	return nil, fmt.Errorf("there is no file %s", strings.Join(paths, " or "))
}

func loadFile(path string) (*Credential, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Mode().IsRegular() && info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("other accounts can access %s (mode %04o): run chmod 600 on it", path, info.Mode().Perm())
	}
	return parse(path, f)
}

func parse(path string, r io.Reader) (*Credential, error) {
	docs, err := yamlfile.Read(path, r, maxSize)
	if err != nil {
		return nil, err
	}
	if len(docs) != 1 || docs[0].Text("key") == "" {
		return nil, fmt.Errorf("%s is not a credential: it must be one YAML document with a key", path)
	}
	var f file
	doc := docs[0]
	if err := doc.Decode(&f); err != nil {
		return nil, err
	}
	seed, err := base64.StdEncoding.DecodeString(strings.TrimSpace(f.Key))
	authorities := x509.NewCertPool()
	switch {
	case f.Version != version:
		return nil, doc.Errorf("version", "this drover reads only version %d", version)
	case err != nil || len(seed) != ed25519.SeedSize:
		return nil, doc.Errorf("key", "must be %d bytes in base64", ed25519.SeedSize)
	case !authorities.AppendCertsFromPEM([]byte(f.Authorities)):
		return nil, doc.Errorf("authorities", "must hold a PEM certificate")
	case len(f.Servers) < 1 || len(f.Servers) > maxServers:
		return nil, doc.Errorf("servers", "must list 1 to %d servers", maxServers)
	}
	c, key := &Credential{}, ed25519.NewKeyFromSeed(seed)
	for i, s := range f.Servers {
		if _, _, err := net.SplitHostPort(s.Address); err != nil || transport.CheckNode(s.Name) != nil {
			return nil, doc.Errorf(fmt.Sprintf("servers[%d]", i), "needs a node's name, and an address as HOST:PORT")
		}
		c.servers = append(c.servers, transport.UserDialer{Key: key, Authorities: authorities, Address: s.Address, Node: s.Name, Generation: s.Generation})
	}
	return c, nil
}
