package load

import "context"

// background is a job that runs until the process gets Job.Stop.
type background struct {
	cancel context.CancelFunc
	result chan Result
}

// startBackground calls run in a goroutine. It must return once its context ends.
func startBackground(ctx context.Context, run func(context.Context) Result) *background {
	ctx, cancel := context.WithCancel(ctx)
	b := &background{cancel: cancel, result: make(chan Result, 1)}
	go func() { b.result <- run(ctx) }()
	return b
}

// stop ends the job and waits for its result. It may be called only once.
func (b *background) stop() Result {
	b.cancel()
	return <-b.result
}
