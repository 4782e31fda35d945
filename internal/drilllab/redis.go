package drilllab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/check"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/test/workload"
)

const (
	redisPort = 6379
	redisData = 1 << 20
)

// Redis returns the default subject. Its image is built from the distribution's packages, and cached.
func Redis(ctx context.Context, progress func(string)) (Subject, error) {
	archive, err := workload.Image(ctx, progress, "redis-server")
	if err != nil {
		return Subject{}, err
	}
	return NewSubject(workload.Redis, map[string]string{"redis": archive})
}

// RedisProbe pings the default subject over one connection.
func RedisProbe() scenario.Probe {
	return scenario.Probe{Name: "connection", Connection: &scenario.Connection{Port: redisPort, Send: "PING\r\n", Expect: "+PONG"}}
}

// Count fills a Redis, and starts a client that increments a counter in it over one connection.
func Count(ctx context.Context, dial workload.Dialer, redis api.Pod) (*workload.Counter, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	counter, err := workload.NewCounter(ctx, dial, net.JoinHostPort(redis.Address, strconv.Itoa(redisPort)))
	if err != nil {
		return nil, err
	}
	if err = counter.Fill(ctx, redisData); err == nil {
		counter.Start()
		err = counter.Await(ctx, 5)
	}
	if err != nil {
		return nil, errors.Join(err, counter.Close())
	}
	return counter, nil
}

// NoLostWrites checks that the default subject has applied each acknowledged write exactly once.
func NoLostWrites(t check.Target) check.Check { return &noLostWrites{target: t} }

type noLostWrites struct {
	target  check.Target
	counter *workload.Counter
}

func (*noLostWrites) Name() string { return "no-lost-writes" }

func (c *noLostWrites) Start(ctx context.Context, _ func(error)) (err error) {
	c.counter, err = Count(ctx, c.target.Dial, c.target.Pod)
	return err
}

func (c *noLostWrites) Finish(ctx context.Context) report.Check {
	defer c.counter.Close()
	if c.target.StateLoss {
		if now, err := check.AwaitSettled(ctx, c.target); err == nil && check.ReportedLoss(c.target.Pod, now) != "" {
			return check.Verdict(c.Name(), "not compared: the mesh reported a loss, which the scenario allows", nil)
		}
	}
	if err := c.counter.Await(ctx, 1); err != nil {
		return check.Verdict(c.Name(), "", fmt.Errorf("the writing client gets no answer: %w", err))
	}
	count, err := c.counter.Stop(ctx)
	detail := fmt.Sprintf("%d acknowledged, %d lost, %d applied twice", count.Acknowledged, count.Lost, count.Duplicated)
	if err == nil && count.Lost+count.Duplicated > 0 {
		err = errors.New(detail)
	}
	return check.Verdict(c.Name(), detail, err)
}
