package enroll

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// renewBelow is the remaining validity at which a certificate is renewed. It leaves a month to repair a partitioned mesh.
	renewBelow = transport.NodeLifetime / 3
	// checkEvery is how often the certificate is compared with the clock, which may be set at any time.
	checkEvery = 10 * time.Second
	// retryEvery is how often a renewal is repeated while the certificate is still valid.
	retryEvery = time.Hour
)

// Renewer keeps this node's certificate valid.
type Renewer struct {
	Dir       string // the identity directory
	Transport *transport.Transport
	View      func() state.View
	Log       *slog.Logger
}

// Run renews the certificate when it is due, until ctx ends. One that is not valid yet is due too: a wrong clock has signed it.
func (r *Renewer) Run(ctx context.Context) {
	var tried time.Time
	warn := rate.Sometimes{Interval: retryEvery / 2}
	task.Loop{Every: checkEvery}.Run(ctx, func(ctx context.Context) error {
		if id := r.Transport.Identity(); !id.ValidAt(time.Now()) || time.Until(id.Expires) < renewBelow && time.Since(tried) >= retryEvery {
			tried = time.Now()
			attempt, cancel := context.WithTimeout(ctx, time.Minute)
			err := r.Renew(attempt)
			cancel()
			if err != nil && ctx.Err() == nil {
				warn.Do(func() { r.Log.Warn("this node's certificate could not be renewed", "expires", id.Expires, "err", err) })
			}
		}
		return nil // the warning recurs, because the certificate runs out
	})
}

// Renew obtains a new certificate, saves it, and makes the transport use it.
func (r *Renewer) Renew(ctx context.Context) error {
	certificate, err := r.obtain(ctx, r.Transport.Identity())
	if err != nil {
		return err
	}
	err = r.Transport.UpdateIdentity(func(id *transport.Identity) (*transport.Identity, error) { return id.Renew(r.Dir, certificate) })
	if err != nil {
		return err
	}
	r.Log.Info("this node's certificate was renewed", "expires", r.Transport.Identity().Expires)
	return nil
}

// obtain signs a new certificate locally if this node has the authority's key, and otherwise asks the nodes that have it.
func (r *Renewer) obtain(ctx context.Context, id *transport.Identity) ([]byte, error) {
	request, err := id.Request()
	if err != nil {
		return nil, err
	}
	req := transport.EnrolRequest{Node: id.Node, Request: request, Time: time.Now()}
	if id.Authority != nil && signs(r.View(), id.Node) {
		key, err := req.PublicKey()
		if err != nil {
			return nil, err
		}
		return id.Authority.Certify(id.Node, id.Generation, key)
	}
	errs := []error{ErrNoAuthority(id.Node)}
	for i, place := range Signers(r.View(), id.Node) {
		if i == 0 {
			errs = nil
		}
		certificate, err := r.ask(ctx, place.Node, req)
		if err == nil {
			return certificate, nil
		}
		errs = append(errs, fmt.Errorf("asking %s: %w", place.Node, err))
	}
	return nil, errors.Join(errs...)
}

func (r *Renewer) ask(ctx context.Context, node string, request transport.EnrolRequest) ([]byte, error) {
	conn, err := r.Transport.Dial(ctx, node, transport.Enrol)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Reset(transport.FirstUserCode) })()
	if err := request.Write(conn); err != nil {
		return nil, err
	}
	answer, err := transport.ReadEnrolAnswer(conn)
	switch {
	case err != nil:
		return nil, err
	case answer.Refusal != nil:
		return nil, errors.New(answer.Refusal.Why)
	case len(answer.Certificate) == 0:
		return nil, errors.New("it no longer has the authority's key")
	}
	return answer.Certificate, nil
}
