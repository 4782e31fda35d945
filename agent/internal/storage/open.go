package storage

import (
	"log/slog"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/volumes"
)

// Stores are what a node keeps on disk besides its running pods.
type Stores struct {
	Layers      *volumes.Store
	Checkpoints *checkpoint.Store
	Cache       *Cache
	Quota       *Quota
}

// Limits bound a node's disk usage, in bytes; 0 means no limit.
type Limits struct {
	Disk  int64 // everything in the state directory
	Cache int64 // cached files and unused layers
}

// Open opens the stores in a node's state directory.
func Open(n *node.Node, limits Limits, log *slog.Logger) (Stores, error) {
	q := &Quota{Node: n, Limit: limits.Disk, Log: log}
	var err error
	if q.Checkpoints, err = checkpoint.Open(n.StatePath(node.CheckpointsDir)); err != nil {
		return Stores{}, err
	}
	q.Layers, err = volumes.OpenStore(n.StatePath(node.LayersDir),
		volumes.WithNeeds(q.checkpointLayers), volumes.WithRoom(q.admitLayers), volumes.WithLog(log.With("part", "images")))
	if err != nil {
		return Stores{}, err
	}
	q.Cache = newCache(n.StatePath(node.CacheDir), q.Layers, limits.Cache, log.With("part", "files"))
	return Stores{Layers: q.Layers, Checkpoints: q.Checkpoints, Cache: q.Cache, Quota: q}, nil
}
