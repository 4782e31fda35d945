package main

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/transport"
)

// nodeFiles are the files that make a host a node. They are written all or nothing: they are prepared in a draft directory next
// to the configuration, and the configuration is moved into place last.
type nodeFiles struct {
	config   string // file
	identity string // directory
	stateDir string
	draft    string // directory
}

func nodeFilesOf(file string, c configs.Config) nodeFiles {
	return nodeFiles{config: file, identity: c.Identity, stateDir: c.StateDir, draft: filepath.Join(filepath.Dir(file), ".joining-"+c.Node)}
}

// quorumDir is the directory of the agent's Raft log.
func (p nodeFiles) quorumDir() string { return filepath.Join(p.stateDir, "raft") }

// checkUnused returns an error if the host is or was a node.
func (p nodeFiles) checkUnused(what string) error {
	taken := func(why string) error {
		return api.Errorf(api.AlreadyExists, what, "%s", why).WithCure("to reset this host, see drover mesh leave --help")
	}
	if c, err := configs.Load(p.config); err == nil {
		return taken(fmt.Sprintf("this host is already node %s of a mesh: %s exists", c.Node, p.config))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return taken(fmt.Sprintf("%s already exists: %v", p.config, err))
	}
	if _, err := os.Lstat(p.identity); err == nil && !p.interrupted() {
		return taken("an identity already exists in " + p.identity)
	}
	if left, _ := os.ReadDir(p.quorumDir()); len(left) > 0 {
		return taken("a Raft log already exists in " + p.quorumDir())
	}
	return nil
}

// interrupted reports whether the identity was left by an attempt that stopped just before it wrote the configuration.
func (p nodeFiles) interrupted() bool {
	draft, err := transport.ReadKey(p.draftKey())
	if err != nil {
		return false
	}
	key, err := transport.ReadKey(filepath.Join(p.identity, "node.key"))
	if err != nil {
		return false
	}
	public, ok := key.Public().(ed25519.PublicKey)
	return ok && public.Equal(draft.Public())
}

func (p nodeFiles) draftKey() string { return filepath.Join(p.draft, "node.key") }

// begin creates the draft directory and locks it until done is called.
func (p nodeFiles) begin(what string) (done func(), err error) {
	fail := func(err error) (func(), error) { return nil, meshError(what, err) }
	if err := durable.MkdirAll(p.draft, 0o700); err != nil {
		return fail(err)
	}
	d, err := os.Open(p.draft)
	if err != nil {
		return fail(err)
	}
	if err := unix.Flock(int(d.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = d.Close()
		return nil, api.Errorf(api.FailedPrecondition, what, "another drover mesh init or join is running on this host")
	}
	return func() { _ = d.Close() }, nil // closing unlocks
}

// key returns the new node's key. It reuses the key of an earlier attempt, because that attempt may have used up the token.
func (p nodeFiles) key() (crypto.Signer, error) {
	path := p.draftKey()
	key, err := transport.ReadKey(path)
	if err == nil {
		return key, nil
	}
	if !errors.Is(err, fs.ErrNotExist) { // the file was only partly written
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	_, key, err = ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return key, transport.WriteKey(path, key)
}

// discard removes the draft directory.
func (p nodeFiles) discard() { _ = os.RemoveAll(p.draft) }

// commit writes the identity and the configuration. identity must fill the directory that it is given.
func (p nodeFiles) commit(config []byte, identity func(dir string) error) (err error) {
	dir, file := filepath.Join(p.draft, "identity"), filepath.Join(p.draft, "agent.yaml")
	if err := errors.Join(os.RemoveAll(dir), os.RemoveAll(file), os.RemoveAll(p.identity)); err != nil {
		return err
	}
	if err := identity(dir); err != nil {
		return err
	}
	if err := durable.Create(file, config, 0o600); err != nil {
		return err
	}
	if err := durable.Rename(dir, p.identity); err != nil {
		return err
	}
	if err := durable.Rename(file, p.config); err != nil {
		return errors.Join(err, os.RemoveAll(p.identity))
	}
	p.discard()
	return nil
}
