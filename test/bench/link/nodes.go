package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
)

const (
	requestSize  = 128
	requestEvery = 20 * time.Millisecond
	// abandoned resets a connection whose stream goes on.
	abandoned = transport.FirstUserCode + 1
)

// nodes are drover's transports at both ends of a network.
type nodes struct {
	source, target *transport.Transport
	serving        sync.WaitGroup
}

// startNodes opens the transports. bulkRate is in bytes per second, or 0.
func startNodes(n *network, bulkRate int64, log *slog.Logger) (*nodes, error) {
	dir, err := os.MkdirTemp("", "drover-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := transport.InitMesh(dir, "bench", []string{source, target}); err != nil {
		return nil, err
	}
	addr := func(node string) netip.AddrPort { return netip.AddrPortFrom(n.addrs[node], droverPort) }
	listen := func(node string) (*transport.Transport, error) {
		id, err := transport.LoadIdentity(filepath.Join(dir, node))
		if err != nil {
			return nil, err
		}
		return transport.Listen(transport.Config{
			Addr: addr(node), Identity: id, BulkRate: bulkRate, Log: log,
			Resolve: func(peer string) (netip.AddrPort, error) { return addr(peer), nil },
		})
	}
	p := new(nodes)
	if p.source, err = listen(source); err != nil {
		return nil, err
	}
	if err := n.atTarget(func() (err error) { p.target, err = listen(target); return err }); err != nil {
		return nil, errors.Join(err, p.source.Close())
	}
	p.serve(p.target.Listener(transport.Move), func(conn net.Conn) { _, _ = io.CopyN(conn, conn, requestSize) })
	return p, nil
}

func (p *nodes) Close() error {
	defer p.serving.Wait()
	return errors.Join(p.source.Close(), p.target.Close())
}

// serve handles streams until l is closed. The source reports those that fail.
func (p *nodes) serve(l net.Listener, handle func(net.Conn)) {
	p.serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			p.serving.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
}

// transfer is a flow on a resumable wide stream, which is how a move sends memory.
func (p *nodes) transfer(ctx context.Context, to io.Writer, from io.Reader) error {
	group, ctx := errgroup.WithContext(ctx)
	l, receiver := p.target.Listener(transport.Wide), lasting.NewReceiver(disconnected, 2*responseTimeout)
	defer l.Close()
	closeAfter(ctx, receiver)
	p.serve(l, func(conn net.Conn) { _ = receiver.Carry(conn) })
	group.Go(func() error {
		_, err := io.Copy(to, receiver)
		if err == nil {
			receiver.Answer([]byte("received"))
		}
		return err
	})
	group.Go(func() error {
		sender, err := lasting.Open(ctx, p.dialWide, retry, p.source.RTT(target))
		if err != nil {
			return err
		}
		defer sender.Close()
		if _, err := io.Copy(sender, from); err != nil {
			return err
		}
		if err := sender.CloseWrite(); err != nil {
			return err
		}
		_, err = sender.Answer()
		return err
	})
	return group.Wait()
}

type wideConn struct{ *transport.Conn }

// Abandon implements [lasting.Conn].
func (c wideConn) Abandon() { c.Reset(abandoned) }

func (p *nodes) dialWide(ctx context.Context) (lasting.Conn, error) {
	conn, err := p.source.Dial(ctx, target, transport.Wide)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, wideConn{conn}.Abandon)
	return wideConn{conn}, nil
}

func disconnected(err error) bool {
	_, reset := errors.AsType[*transport.ResetError](err)
	return reset || errors.Is(err, transport.ErrLost) || errors.Is(err, transport.ErrUnreachable) || errors.Is(err, lasting.ErrBroken)
}

// retry is a [lasting.Again].
func retry(ctx context.Context, err error, try func() error) error {
	for start := time.Now(); disconnected(err) && time.Since(start) < responseTimeout; err = try() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(100 * time.Millisecond):
		}
	}
	return err
}

// request sends a message on the control connection and waits for its echo.
func (p *nodes) request(ctx context.Context) error {
	conn, err := p.source.Dial(ctx, target, transport.Move)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(responseTimeout)); err != nil {
		return err
	}
	message := make([]byte, requestSize)
	if _, err = conn.Write(message); err == nil {
		_, err = io.ReadFull(conn, message)
	}
	return err
}

// probe sends requests for a time and returns their latencies, sorted. None waits for an earlier one, which would hide a stall.
func (p *nodes) probe(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	group, ctx := errgroup.WithContext(ctx)
	took, start := make([]time.Duration, d/requestEvery), time.Now()
	for i := 0; i < len(took) && ctx.Err() == nil; i++ {
		due := start.Add(time.Duration(i) * requestEvery)
		time.Sleep(time.Until(due))
		group.Go(func() error {
			defer func() { took[i] = time.Since(due) }()
			return p.request(ctx)
		})
	}
	if stopped, err := ctx.Err(), group.Wait(); stopped != nil || err != nil {
		return nil, fmt.Errorf("sending a control request: %w", context.Cause(ctx))
	}
	slices.Sort(took)
	return took, nil
}
