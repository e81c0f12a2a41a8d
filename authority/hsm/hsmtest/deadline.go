package hsmtest

import "context"

// ManualDeadline returns a context whose deadline expires when expire is called. A test
// calls it once the call under test has reached the intended point.
func ManualDeadline() (ctx context.Context, expire func()) {
	ctx, expire = context.WithCancel(context.Background())
	return manualDeadline{context.Background(), ctx.Done()}, expire
}

type manualDeadline struct {
	context.Context
	done <-chan struct{}
}

func (d manualDeadline) Done() <-chan struct{} { return d.done }

func (d manualDeadline) Err() error {
	select {
	case <-d.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// ExpireOnWait returns a context whose deadline expires as soon as a call waits on it.
func ExpireOnWait() context.Context {
	ctx, expire := ManualDeadline()
	return expireOnWait{ctx, expire}
}

type expireOnWait struct {
	context.Context
	expire func()
}

func (d expireOnWait) Done() <-chan struct{} {
	d.expire()
	return d.Context.Done()
}
