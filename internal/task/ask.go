package task

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"
)

const defaultAtOnce = 128

// Bounds limit [AskAll].
type Bounds struct {
	Timeout time.Duration // for each node, from when it is asked
	AtOnce  int           // zero means 128
}

// An Answer is what one node has said, or why it has not.
type Answer[T any] struct {
	Node  string
	Value T
	Err   error
}

// TimedOut reports whether the node has used up its time.
func (a Answer[T]) TimedOut() bool {
	_, ok := errors.AsType[silence](a.Err)
	return ok
}

// Cause is Err as ask has returned it, also after a timeout.
func (a Answer[T]) Cause() error {
	if s, ok := errors.AsType[silence](a.Err); ok {
		return s.cause
	}
	return a.Err
}

// Answers are in the order of the nodes.
type Answers[T any] []Answer[T]

// AskAll asks the nodes concurrently. ask must return when its context ends.
func AskAll[T any](ctx context.Context, nodes []string, b Bounds, ask func(ctx context.Context, node string) (T, error)) Answers[T] {
	answers := make(Answers[T], len(nodes))
	slots := make(chan struct{}, cmp.Or(b.AtOnce, defaultAtOnce))
	var asking sync.WaitGroup
	for i, node := range nodes {
		slots <- struct{}{}
		asking.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, b.Timeout)
			defer cancel()
			deadline, _ := ctx.Deadline() // the caller's may be earlier
			allowed := max(time.Until(deadline), 0)
			value, err := ask(ctx, node)
			if err != nil && time.Until(deadline) <= 0 { // a transport may notice it before ctx does
				err = silence{allowed.Round(100 * time.Millisecond), err}
			}
			answers[i] = Answer[T]{node, value, err}
		})
	}
	asking.Wait()
	return answers
}

// TellAll is [AskAll] for requests without a result.
func TellAll(ctx context.Context, nodes []string, b Bounds, tell func(ctx context.Context, node string) error) Answers[struct{}] {
	return AskAll(ctx, nodes, b, func(ctx context.Context, node string) (struct{}, error) { return struct{}{}, tell(ctx, node) })
}

// Values returns what the nodes have said that did not fail.
func (all Answers[T]) Values() (values []T) {
	for _, a := range all {
		if a.Err == nil {
			values = append(values, a.Value)
		}
	}
	return values
}

// Silent names the nodes that gave no value.
func (all Answers[T]) Silent() (nodes []string) {
	for _, a := range all {
		if a.Err != nil {
			nodes = append(nodes, a.Node)
		}
	}
	return nodes
}

// NameSilent returns a clause to append to a message, or "" if no node was silent.
func NameSilent(nodes []string) string {
	if len(nodes) == 0 {
		return ""
	}
	return "; " + strings.Join(nodes, ", ") + " did not answer"
}

// FirstErr returns the cause of the first failure.
func (all Answers[T]) FirstErr() error {
	for _, a := range all {
		if a.Err != nil {
			return a.Cause()
		}
	}
	return nil
}

type silence struct {
	timeout time.Duration
	cause   error
}

func (s silence) Error() string { return "it did not answer within " + s.timeout.String() }

func (s silence) Unwrap() error { return s.cause }
