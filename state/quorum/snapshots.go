package quorum

import (
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/internal/bounded"
)

// snapshots is how many snapshots are kept.
const snapshots = 2

// snapshotStore records the newest snapshot in the log's metadata. Raft silently falls back to an older snapshot, or none, if it
// can't read one. It also trusts a snapshot's meta.json, which has no checksum.
type snapshotStore struct {
	raft.SnapshotStore
	dir  string
	meta *meta
}

// snapshotRecord identifies a snapshot.
type snapshotRecord struct {
	ID    string `json:"id"`
	Index uint64 `json:"index"` // of the last entry in it
	Sum   uint32 `json:"sum"`   // CRC-32C of its meta.json
}

func openSnapshots(dir string, m *meta, logger hclog.Logger) (*snapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshots, logger)
	return &snapshotStore{files, filepath.Join(dir, snapshotsDir), m}, err
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	files, err := s.SnapshotStore.Create(version, index, term, c, ci, t)
	if err != nil {
		return nil, err
	}
	return &snapshotSink{SnapshotSink: files, store: s, index: index}, nil
}

// sum returns the checksum of a snapshot's meta.json.
func (s *snapshotStore) sum(id string) (uint32, error) {
	data, err := bounded.ReadRecord(filepath.Join(s.dir, id, "meta.json"))
	return crc32.Checksum(data, castagnoli), err
}

// newest returns the metadata of the newest intact snapshot, or the zero value.
func (s *snapshotStore) newest() (raft.SnapshotMeta, error) {
	list, err := s.List() // newest first
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	for _, m := range list {
		_, r, err := s.Open(m.ID) // verifies the content's checksum
		if err != nil {
			continue
		}
		sum, err := s.sum(m.ID)
		if err := r.Close(); err != nil {
			return *m, err
		}
		if known := s.meta.record().Snapshot; m.ID == known.ID && known.Sum != sum || err != nil {
			return *m, fmt.Errorf("%w: the metadata of snapshot %s has a wrong checksum", errDamaged, m.ID)
		}
		return *m, nil
	}
	return raft.SnapshotMeta{}, nil
}

// snapshotSink is a snapshot that is being written.
type snapshotSink struct {
	raft.SnapshotSink
	store *snapshotStore
	index uint64
	over  bool
}

// Close implements raft.SnapshotSink. Afterwards, the log may drop the entries that the snapshot covers.
func (s *snapshotSink) Close() error {
	if s.over {
		return nil
	}
	s.over = true
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	sum, err := s.store.sum(s.ID())
	if err != nil {
		return fmt.Errorf("reading the snapshot's metadata: %w", err)
	}
	return s.store.meta.change(func(r *record) { r.Snapshot = snapshotRecord{s.ID(), s.index, sum} })
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	s.over = true
	return s.SnapshotSink.Cancel()
}
