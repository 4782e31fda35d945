package migration

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"

	"golang.org/x/sync/errgroup"

	images "github.com/drover-mesh/drover/test/workload"

	"github.com/drover-mesh/drover/test/internal/resp"
)

//go:embed redis.yaml
var redisManifest []byte

const (
	redisPort = "6379"
	// slotsPerKey makes a value fit one of the allocator's sizes, 64 KiB, with its header, so that a Redis has the memory that
	// was asked for in values, and no holes.
	slotsPerKey = 63
	keySize     = slotsPerKey * slotSize
	writers     = 4 // connections that overwrite
)

// redisWorkload is a Redis full of values of 63 KiB; an overwrite is SETRANGE of one of their KiBs.
type redisWorkload struct{ image string }

func (w *redisWorkload) pod(ctx context.Context, say func(string), _ string, _ int64) (_ map[string]string, _ []byte, err error) {
	w.image, err = images.Image(ctx, say, "redis-server")
	return map[string]string{"redis": w.image}, redisManifest, err
}

func (w *redisWorkload) plain(memory int64) *plain {
	const port = "6390"
	return &plain{
		image: w.image, port: port,
		argv: []string{"/usr/bin/redis-server", "--port", port, "--bind", "0.0.0.0", "--protected-mode", "no", "--save", "", "--dir", "/tmp"},
		fill: func(ctx context.Context, near Dialer, address string) error {
			g := &redisGuest{address: address, at: place{near: near}, keys: keysOf(memory), data: newSlots(keysOf(memory)*slotsPerKey, 1)}
			return g.fill(ctx)
		},
		greet: func(conn net.Conn) error {
			_, err := resp.New(conn).Do("PING")
			return err
		},
	}
}

// keysOf is how many keys fill that much memory.
func keysOf(memory int64) int { return int(max(memory>>16, 1)) }

func (*redisWorkload) open(ctx context.Context, at place, memory int64) (guest, error) {
	return openRedis(ctx, at, redisPort, memory)
}

// redisGuest is a filled Redis and its clients.
type redisGuest struct {
	address string
	at      place
	keys    int
	data    *slots
	probing *resp.Conn
	asked   int64
	writing []*redisWriter
}

func openRedis(ctx context.Context, at place, port string, memory int64) (_ *redisGuest, err error) {
	keys := keysOf(memory)
	g := &redisGuest{address: net.JoinHostPort(at.addr, port), at: at, keys: keys, data: newSlots(keys*slotsPerKey, at.seed)}
	defer func() {
		if err != nil {
			g.close()
		}
	}()
	if err := g.fill(ctx); err != nil {
		return nil, fmt.Errorf("filling redis: %w", err)
	}
	if g.probing, err = g.connect(ctx, at.client); err != nil {
		return nil, err
	}
	g.writing, err = g.writers(ctx, at.client)
	return g, err
}

func (g *redisGuest) connect(ctx context.Context, dial Dialer) (*resp.Conn, error) {
	conn, err := dialPatiently(ctx, dial, g.address)
	if err != nil {
		return nil, err
	}
	return resp.New(conn), nil
}

func (g *redisGuest) writers(ctx context.Context, dial Dialer) (all []*redisWriter, err error) {
	for i := range writers {
		conn, err := g.connect(ctx, dial)
		if err != nil {
			return all, err
		}
		all = append(all, &redisWriter{Conn: conn, data: g.data, mine: i, of: writers})
	}
	return all, nil
}

// fill stores all keys in their first version.
func (g *redisGuest) fill(ctx context.Context) error {
	conn, err := g.connect(ctx, g.at.near)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var answered errgroup.Group
	answered.Go(func() error {
		for range g.keys {
			if _, err := conn.Reply(); err != nil {
				conn.Close() // the sender must not wait for a Redis that waits for its answers to be read
				return err
			}
		}
		return nil
	})
	value := make([]byte, keySize)
	for key := range g.keys {
		g.data.putKey(value, key, g.data.acked)
		if err = conn.Send([]byte("SET"), keyName(key), value); err != nil {
			break
		}
	}
	if err == nil {
		err = conn.Flush()
	}
	if err != nil {
		conn.Close()
	}
	if err := errors.Join(err, answered.Wait()); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}

func keyName(key int) []byte { return strconv.AppendInt([]byte("key:"), int64(key), 10) }

// ask implements guest.
func (g *redisGuest) ask() error {
	n, err := g.probing.Do("INCR", "probe")
	if err != nil {
		return err
	}
	if g.asked++; n != g.asked {
		return fmt.Errorf("the probe's counter is %d and should be %d", n, g.asked)
	}
	return nil
}

// load implements guest.
func (g *redisGuest) load(ctx context.Context, rate float64) error {
	var all errgroup.Group
	for _, w := range g.writing {
		all.Go(func() error { return w.paced(ctx, rate/float64(len(g.writing))) })
	}
	return all.Wait()
}

// saturate implements guest.
func (g *redisGuest) saturate(ctx context.Context, done func(answers int)) error {
	var all errgroup.Group
	for i := range writers {
		all.Go(func() error {
			conn, err := g.connect(ctx, g.at.near)
			if err != nil && ctx.Err() != nil { // the others have done enough
				return nil
			}
			if err != nil {
				return err
			}
			defer conn.Close()
			return floodRedis(ctx, conn, rand.New(rand.NewPCG(g.at.seed, uint64(i))), g.keys, done)
		})
	}
	return all.Wait()
}

func (g *redisGuest) close() {
	if g.probing != nil {
		g.probing.Close()
	}
	closeWriters(g.writing)
}

func closeWriters(all []*redisWriter) {
	for _, w := range all {
		w.Close()
	}
}

// verify implements guest.
func (g *redisGuest) verify(ctx context.Context, dial Dialer) (v Verdict, err error) {
	conn, err := g.connect(ctx, dial)
	if err != nil {
		return v, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	have, want := make([]byte, keySize), make([]byte, keySize)
	const window = 16 // values under way
	for key := range g.keys + window {
		if key < g.keys {
			if err := conn.Send([]byte("GET"), keyName(key)); err != nil {
				return v, err
			}
			if err := conn.Flush(); err != nil {
				return v, err
			}
		}
		if key < window {
			continue
		}
		if err := conn.Value(have); err != nil {
			return v, errors.Join(context.Cause(ctx), fmt.Errorf("reading key %d: %w", key-window, err))
		}
		v.Checked++
		if g.data.putKey(want, key-window, g.data.acked); !bytes.Equal(have, want) {
			v.Wrong++
			v.Lost += g.data.lost(have, key-window)
		}
	}
	stored, err := conn.Do("INCRBY", "probe", "0")
	v.Lost += max(0, g.asked-stored)
	return v, err
}
