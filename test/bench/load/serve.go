package load

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
)

// errNothingOpen: a job needs what no job before it has opened.
var errNothingOpen = errors.New("nothing is open to do this with")

// answer is a result or an error, on its way to the parent.
type answer struct {
	Result Result
	Error  string `json:",omitempty"`
}

// child is the state of a load process.
type child struct {
	pool     *pool
	stopPing context.CancelFunc
	etcd     *etcdClients
	fleet    *runningFleet
	running  *background
	requests atomic.Int64 // See Job.CountRequests.
}

// Serve does jobs from in until it ends.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	jobs := make(chan Job)
	decoder := json.NewDecoder(in)
	go func() {
		defer close(jobs)
		for {
			var job Job
			if decoder.Decode(&job) != nil {
				return
			}
			select {
			case jobs <- job:
			case <-ctx.Done():
				return
			}
		}
	}()
	c := &child{}
	defer c.close()
	encoder := json.NewEncoder(out)
	for job := range jobs {
		result, err := c.do(ctx, job)
		a := answer{Result: result}
		if err != nil {
			a.Error = err.Error()
		}
		if err := encoder.Encode(a); err != nil {
			return fmt.Errorf("the parent is gone: %w", err)
		}
	}
	return nil
}

func (c *child) do(ctx context.Context, job Job) (Result, error) {
	switch {
	case job.Get != nil:
		return job.Get.run(), nil
	case job.Poll != nil && job.Poll.For == 0:
		return c.start(ctx, job.Poll.run), nil
	case job.Poll != nil:
		return job.Poll.run(ctx), nil
	case job.Herd != nil:
		return job.Herd.run(ctx), nil
	case job.Fleet != nil:
		c.close()
		fleet, result := job.Fleet.start(ctx, &c.requests)
		c.fleet = fleet
		return result, nil
	case job.Restart != nil && c.fleet != nil:
		return c.fleet.restart(ctx, job.Restart), nil
	case job.Watch != nil:
		return c.start(ctx, job.Watch.run), nil
	case job.Flood != nil:
		return c.start(ctx, job.Flood.run), nil
	case job.Stall != nil:
		stalled, err := job.Stall.open(ctx)
		if err != nil {
			return Result{}, err
		}
		return c.start(ctx, stalled.hold), nil
	case job.Stop && c.running != nil:
		result := c.running.stop()
		c.running = nil
		return result, nil
	case job.CountDisconnects && c.fleet != nil:
		return c.fleet.countDisconnects(), nil
	case job.CountRequests:
		return Result{Ops: int(c.requests.Load())}, nil
	case job.Connect != nil:
		return c.connect(ctx, job.Connect), nil
	case job.Dial != nil:
		c.close()
		etcd, err := dialEtcd(ctx, job.Dial)
		c.etcd = etcd
		return Result{}, err
	case job.Declare != nil && c.pool != nil:
		return c.pool.declare(job.Declare), nil
	case job.Register != nil && c.pool != nil:
		return c.pool.register(ctx, job.Register), nil
	case job.Fill != nil && c.etcd != nil:
		return c.etcd.fill(ctx, job.Fill), nil
	case job.Range != nil && c.etcd != nil:
		return c.etcd.ask(ctx, job.Range), nil
	case job.Put != nil && c.etcd != nil:
		return c.etcd.put(ctx, job.Put), nil
	}
	return Result{}, errNothingOpen
}

// start runs a job in the background. Its result is empty, because Job.Stop returns the real one.
func (c *child) start(ctx context.Context, run func(context.Context) Result) Result {
	c.close()
	c.running = startBackground(ctx, run)
	return Result{}
}

// connect opens the sessions that later jobs use.
func (c *child) connect(ctx context.Context, job *Connect) Result {
	c.close()
	pool, result := openPool(ctx, job)
	ctx, c.stopPing = context.WithCancel(ctx)
	c.pool = pool
	go pool.ping(ctx)
	return result
}

func (c *child) close() {
	if c.running != nil {
		c.running.stop()
		c.running = nil
	}
	if c.fleet != nil {
		for i := range c.fleet.NSQDs {
			c.fleet.stopNSQD(i)
		}
		c.fleet = nil
	}
	if c.pool != nil {
		c.stopPing()
		for _, s := range c.pool.sessions {
			s.Close()
		}
		c.pool = nil
	}
	if c.etcd != nil {
		c.etcd.close()
		c.etcd = nil
	}
}

// Main is the life of a load process; it returns its exit code. It ends with
// its parent, even in the middle of a job.
func Main() int {
	in, out := io.Pipe()
	go func() {
		_, _ = io.Copy(out, os.Stdin)
		os.Exit(0)
	}()
	if err := Serve(context.Background(), in, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		return 1
	}
	return 0
}
