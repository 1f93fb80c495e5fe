package lab

import (
	"fmt"
	"time"
)

// Recreate returns an nsqd that has not been started, with the address and the data of a stopped Plain one and a new
// host name, like a container that is recreated with its volume.
func (f *Fleet) Recreate(d *NSQD) (*NSQD, error) {
	if d.Running() {
		return nil, fmt.Errorf("recreate %s: it is still running", d.Name())
	}
	// nsqd reports its start time in seconds, and no real host is replaced in the second in which its nsqd started.
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	recreated := &NSQD{Host: d.Host, Ports: d.Ports, Hostname: f.newConfig(d.cfg.Lookupds, d.cfg.Args).Name}
	return recreated, f.install(recreated, d.machine, d.cfg)
}
