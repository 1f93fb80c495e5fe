// Package scenario puts lookup servers, real nsqds and go-nsq consumers through failures and reports what the users
// of NSQ notice. Each scenario runs in a child process with its own network and mount namespaces.
package scenario

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/disk"
)

// Role is the argument with which Run starts the current program. The program must then call Main.
const Role = "scenario"

// System is a kind of lookup server.
type System string

// The systems that scenarios run against.
const (
	NSQLookupd   System = "nsqlookupd"
	Lookupd      System = "lookupd"
	LookupdStale System = "lookupd -on-no-quorum=stale"
	Baseline     System = "baseline"
)

// Scenario is a script that reports the same effects, in the same order, for every system.
type Scenario struct {
	Name      string
	Exclusive bool // The scenario is CPU-bound, so nothing else may run at the same time.
	run       func(*world)
}

// Observation is one measured effect of a scenario.
type Observation struct {
	Effect    string
	Text      string        // The value with its unit.
	Count     int           // The value, if the effect is a count.
	Duration  time.Duration // The value, if the effect is a duration that benchmarks compare.
	Violation bool          // The run fails if lookupd's Count is not zero.
}

// Job selects a scenario and the system to run it against.
type Job struct {
	Scenario  string
	System    System
	Binaries  target.Binaries
	Dir       string        // The parent of the scenario's temporary directory.
	Duration  time.Duration // How long a disturbance lasts.
	BusyLoops int           // How many processes compete for the CPU during CPU starvation.
	Seed      uint64        // Selects the schedule of the gate.
	Quick     bool          // Use small sizes, only to see that the scenario runs.
}

// Missing returns an error if this machine cannot run scenarios.
func Missing() error { return errors.Join(lab.Missing(), disk.MissingStrace()) }

// Run runs a job in a child process.
func Run(ctx context.Context, job Job) ([]Observation, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	input, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	args := append(lab.Wrap(), self, Role)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), lab.Env(Role))
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w", job.Scenario, job.System, err)
	}
	var observations []Observation
	err = json.Unmarshal(output, &observations)
	return observations, err
}

// Main is the child process of Run. It reads a Job from stdin and writes the observations to stdout.
func Main(ctx context.Context) error {
	var job Job
	if err := json.NewDecoder(os.Stdin).Decode(&job); err != nil {
		return err
	}
	all := slices.Concat(Failures(), Disturbances(), Startups(), Deliveries(), Gate())
	i := slices.IndexFunc(all, func(s Scenario) bool { return s.Name == job.Scenario })
	if i < 0 {
		return fmt.Errorf("unknown scenario %q", job.Scenario)
	}
	w := &world{ctx: ctx, job: job}
	if err := w.run(all[i].run); err != nil {
		return fmt.Errorf("%s: %s: %w", job.Scenario, job.System, err)
	}
	return json.NewEncoder(os.Stdout).Encode(w.observations)
}
