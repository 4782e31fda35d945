package backup

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// A Restore makes this host the server that made a backup, since the nodes trust that name.
type Restore struct {
	Archive *Archive
	// Key is the host's new private key, and Addr its address.
	Key  crypto.Signer
	Addr netip.Addr
	// Lost are the nodes that are removed instead of asked.
	Lost []string
	Now  time.Time
	// Through runs the survey while this host can reach the nodes of v, a mesh with nodes behind NAT.
	Through func(identity *transport.Identity, v state.View, survey func() error) error
}

// enrolment revokes every earlier host of this name. The time is higher than their generations, also those that the backup lacks.
func (r Restore) enrolment() (state.Enrolment, error) {
	public, ok := r.Key.Public().(ed25519.PublicKey)
	if !ok {
		return state.Enrolment{}, errors.New("the node's key is not an Ed25519 key")
	}
	digest, err := transport.KeyDigest(public)
	before, _ := r.Archive.View.Enrolment(r.Archive.Config.Node)
	return state.Enrolment{Node: r.Archive.Config.Node, Generation: max(uint64(r.Now.Unix()), before.Generation+1), Key: digest}, err
}

// Plan asks the nodes for their states. It changes nothing, and uses the directory scratch for keys while it runs.
func (r Restore) Plan(ctx context.Context, scratch string) (*Plan, error) {
	dir, err := os.MkdirTemp(scratch, "identity")
	if err != nil {
		return nil, err
	}
	identity, err := r.writeIdentity(dir)
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		return nil, err
	}
	s := survey{archive: r.Archive, lost: r.Lost, ask: caller{identity, r.Addr}.ask}
	v := r.Archive.View
	if !v.Network().NodeCIDR.IsValid() {
		err = s.run(ctx)
		if ahead := s.ahead(); len(ahead) > 0 { // the first node behind NAT may have joined after the backup
			v = s.reports[ahead[len(ahead)-1]].view
		}
	}
	if v.Network().NodeCIDR.IsValid() && ctx.Err() == nil {
		err = r.Through(identity, v, func() error { return s.run(ctx) })
	}
	if err != nil {
		return nil, err
	}
	return s.plan()
}

// Contacts returns the gossip addresses of the nodes that have reported. They can't find a server at a new address by themselves.
func (p *Plan) Contacts() (addrs []netip.AddrPort) {
	for _, names := range [][]string{p.From, p.Others} {
		for _, name := range names {
			if n, ok := p.rebuild.Newest.Node(name); ok && n.Gossip.IsValid() {
				addrs = append(addrs, n.Gossip)
			}
		}
	}
	return addrs
}

// Install writes the server's identity and its Raft log, each to a new directory.
func (r Restore) Install(p *Plan, identityDir, quorumDir string, log *slog.Logger) error {
	identity, err := r.writeIdentity(identityDir)
	if err != nil {
		return err
	}
	rebuild := p.rebuild
	rebuild.At = r.Now
	if rebuild.Server, err = r.enrolment(); err != nil {
		return err
	}
	v := rebuild.View()
	if err := adoptGossipKeys(identity, identityDir, v, p.gossipKeys); err != nil {
		return err
	}
	return quorum.Seed(quorumDir, identity.Node, v, p.generation, log)
}

// writeIdentity writes the backup's identity, with the new key and a certificate for it.
func (r Restore) writeIdentity(dir string) (*transport.Identity, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	for name, content := range r.Archive.Identity {
		if err := durable.Create(filepath.Join(dir, name), content, 0o600); err != nil {
			return nil, err
		}
	}
	old, err := transport.LoadIdentity(dir)
	if err != nil {
		return nil, err
	}
	if old.Authority == nil {
		return nil, errors.New("the backup lacks the key of the current CA")
	}
	e, err := r.enrolment()
	if err != nil {
		return nil, err
	}
	der, err := old.Authority.Certify(e.Node, e.Generation, r.Key.Public())
	if err != nil {
		return nil, err
	}
	keyFile, certificate := filepath.Join(dir, "node.key"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	err = errors.Join(os.Remove(keyFile), transport.WriteKey(keyFile, r.Key), durable.WriteFile(filepath.Join(dir, "node.crt"), certificate, 0o644))
	if err != nil {
		return nil, err
	}
	return transport.LoadIdentity(dir)
}

// adoptGossipKeys stores those of the reported gossip keys that the state names.
func adoptGossipKeys(identity *transport.Identity, dir string, v state.View, reported [][]byte) error {
	var keys []transport.SharedKey
	for _, id := range v.AcceptedKeys(state.KeyGossip) {
		for _, secret := range reported {
			if k := (transport.SharedKey{Purpose: state.KeyGossip, Secret: secret, Step: v.Rotation(state.KeyGossip).Step}); k.ID() == id {
				keys = append(keys, k)
				break
			}
		}
	}
	if len(keys) == 0 {
		return nil
	}
	_, err := identity.StoreKeys(dir, keys[0], keys[1:]...)
	return err
}
