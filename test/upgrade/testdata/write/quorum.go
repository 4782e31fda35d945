package quorum

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// WriteFixture runs Raft in dir as the only server, ams. It commits the first commands, takes a snapshot that replaces
// them in the log, commits the others, and returns the final state.
func WriteFixture(dir string, inSnapshot, inLog []state.Command) (state.View, error) {
	logger := hclog.NewNullLogger()
	d, err := openDisk(dir, logger)
	if err != nil {
		return state.View{}, err
	}
	config := wan().raft("ams", logger)
	config.TrailingLogs = 2
	m := withNew(newMachine)
	address, transport := raft.NewInmemTransport("ams")
	r, err := raft.NewRaft(config, m, d.store, d.store, d.snapshots, transport)
	if err != nil {
		return state.View{}, err
	}
	if err := r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "ams", Address: address}}}).Error(); err != nil {
		return state.View{}, err
	}
	select {
	case <-r.LeaderCh():
	case <-time.After(time.Minute):
		return state.View{}, errors.New("no leader after a minute")
	}
	var errs []error
	for i, c := range append(inSnapshot, inLog...) {
		if i == len(inSnapshot) {
			errs = append(errs, r.Snapshot().Error())
		}
		data, err := state.Encode(fmt.Sprintf("c%d", i), c)
		if err != nil {
			return state.View{}, err
		}
		future := r.Apply(data, time.Minute)
		if err := future.Error(); err != nil {
			return state.View{}, err
		}
		if result := future.Response().(applied).result; !result.OK {
			errs = append(errs, fmt.Errorf("command %d, %s, was refused: %s", i, c.Kind(), result.Reason))
		}
	}
	return m.view(), errors.Join(append(errs, r.Shutdown().Error(), d.Close())...)
}

// withNew calls f with a new value, without naming its type, which has been renamed since the first release.
func withNew[T, R any](f func(*T) R) R { return f(new(T)) }
