package discovery

import (
	"sync"
	"time"
)

// dialCounter counts the dials that are under way. Unlike a sync.WaitGroup, it lets a dial begin during a wait, and the
// wait has a timeout. It is safe for concurrent use, and the zero value is ready to use.
type dialCounter struct {
	mu       sync.Mutex
	count    int
	allEnded chan struct{} // allEnded is closed when the count falls to 0. It is nil while the count is 0.
}

func (d *dialCounter) begin() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count == 0 {
		d.allEnded = make(chan struct{})
	}
	d.count++
}

func (d *dialCounter) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count--
	if d.count == 0 {
		close(d.allEnded)
		d.allEnded = nil
	}
}

// wait returns when no dial is under way, or after the timeout.
func (d *dialCounter) wait(timeout time.Duration) {
	d.mu.Lock()
	allEnded := d.allEnded
	d.mu.Unlock()
	if allEnded == nil {
		return
	}
	select {
	case <-allEnded:
	case <-time.After(timeout):
	}
}
