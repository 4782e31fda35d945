package migration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
)

// plain is a workload as other tools run it: in the network of its host, without a mesh.
type plain struct {
	image string // tar of its root file system
	argv  []string
	env   []string
	port  string
	// floorOnly says that it isn't made for the ways to which moves are compared.
	floorOnly bool
	// fill fills it, over connections by near; all of them are closed afterwards.
	fill func(ctx context.Context, near Dialer, address string) error
	// greet asks a small question over a connection that was just opened, and reads the answer.
	greet func(net.Conn) error
}

// rival is another way to move a program. Its container is one at a time, at the source or the target.
type rival interface {
	name() string
	// prepare gives both sites what it needs.
	prepare(ctx context.Context, p plain) error
	// run starts the program at the source; address is where it answers there.
	run(ctx context.Context) error
	// move takes it to the target.
	move(ctx context.Context) error
	// remove removes it wherever it is, and what its move has left.
	remove(ctx context.Context) error
}

// Rivals are the names that Options.Against may have.
func Rivals() []string { return []string{"podman", "runc-rsync"} }

func (b *bench) prepareRivals(ctx context.Context) error {
	p := b.work.plain(b.Memory)
	if (p == nil || p.floorOnly) && len(b.Against) > 0 {
		return api.Errorf(api.InvalidArgument, "benchmarking", "nothing else can run the workload %s to be compared with", b.Workload).WithCure("leave out --against")
	}
	for _, name := range b.Against {
		var one rival
		switch name {
		case "podman":
			one = &podman{site: b.sites()}
		case "runc-rsync":
			one = &runcRsync{runc: runc{site: b.sites(), use: name}}
		}
		b.Status("preparing " + name)
		if err := one.prepare(ctx, *p); err != nil {
			return fmt.Errorf("preparing %s: %w", name, err)
		}
		b.rivals = append(b.rivals, one)
	}
	return nil
}

// compete lets a rival move the program, and measures what a client notices that connects again until it is answered.
func (b *bench) compete(ctx context.Context, n int, by rival) (r Rival, err error) {
	r.Name = by.name()
	p := *b.work.plain(b.Memory)
	defer func() { err = errors.Join(err, by.remove(context.WithoutCancel(ctx))) }()
	if err := by.run(ctx); err != nil {
		return r, err
	}
	if err := b.fillPlain(ctx, p, source); err != nil {
		return r, err
	}
	sent, err := b.carried(ctx, way{source, target})
	if err != nil {
		return r, err
	}
	// Its connections can't move along, so the client has none when it begins.
	begun := time.Now()
	moved := make(chan error, 1)
	go func() { moved <- by.move(ctx) }()
	answered, err := b.reach(ctx, p, target, moved)
	if err != nil {
		return r, err
	}
	r.ClientGapMS = float64(answered.Sub(begun).Microseconds()) / 1000
	r.TotalMS = r.ClientGapMS
	now, err := b.carried(ctx, way{source, target})
	r.BytesSent = int64(now - sent)
	b.Status(b.at(n, fmt.Sprintf("%s took %.1f s", r.Name, r.TotalMS/1000)))
	return r, err
}

// fillPlain fills a program that runs at a site.
func (b *bench) fillPlain(ctx context.Context, p plain, site string) error {
	return p.fill(ctx, b.lab.Dialer(site), net.JoinHostPort("127.0.0.1", p.port))
}

// reach connects from the client again and again until the program answers at that site. moved tells how its move ended.
func (b *bench) reach(ctx context.Context, p plain, site string, moved <-chan error) (time.Time, error) {
	s, err := b.lab.Site(site)
	if err != nil {
		return time.Time{}, err
	}
	address := net.JoinHostPort(s.Address.String(), p.port)
	for {
		if greet(ctx, p, b.lab.Dialer("client"), address) == nil {
			at := time.Now()
			return at, <-moved
		}
		select {
		case err := <-moved:
			if err != nil {
				return time.Time{}, err
			}
			done := make(chan error, 1)
			done <- nil
			moved = done
		default:
		}
		if err := task.Pause(ctx, probePace); err != nil {
			return time.Time{}, err
		}
	}
}

func greet(ctx context.Context, p plain, dial Dialer, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	return p.greet(conn)
}

// unpacked makes a directory of an image, unless it is there.
func unpacked(ctx context.Context, image, dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return call(ctx, "tar", "-C", dir, "-xf", image)
}
