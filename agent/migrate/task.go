package migrate

import "context"

// task is background work that one step of a move starts and a later one waits for.
type task[T any] struct {
	done   chan struct{} // closed when result and err are set
	result T
	err    error
	cancel context.CancelFunc
}

func begin[T any](ctx context.Context, do func(context.Context) (T, error)) *task[T] {
	ctx, cancel := context.WithCancel(ctx)
	t := &task[T]{done: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(t.done)
		t.result, t.err = do(ctx)
	}()
	return t
}

// wait waits for the task, and cancels it if ctx ends first.
func (t *task[T]) wait(ctx context.Context) (T, error) {
	defer context.AfterFunc(ctx, t.cancel)()
	<-t.done
	return t.result, t.err
}

// end cancels the task and waits for it.
func (t *task[T]) end() {
	t.cancel()
	<-t.done
}
