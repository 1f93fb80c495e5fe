package membership

import (
	"errors"
	"sync"

	"github.com/hashicorp/memberlist"
)

var errDetached = errors.New("gossip has restarted")

// listDelegate passes the callbacks of one memberlist instance to Gossip, until that instance is replaced. memberlist's
// Shutdown stops neither its suspicion timers nor the exchanges in progress. A late callback could delete a running
// peer or add a dead one, and the new instance would never correct that, because it reports only changes.
type listDelegate struct {
	gossip *Gossip

	mu       sync.Mutex // It is held during each callback, and acquired before Gossip.mu.
	detached bool
}

// detach waits for a running callback, and discards all later ones.
func (d *listDelegate) detach() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.detached = true
}

func (d *listDelegate) ifAttached(callback func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.detached {
		callback()
	}
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *listDelegate) NotifyJoin(node *memberlist.Node) {
	d.ifAttached(func() { d.gossip.NotifyJoin(node) })
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d *listDelegate) NotifyUpdate(node *memberlist.Node) {
	d.ifAttached(func() { d.gossip.NotifyUpdate(node) })
}

// NotifyLeave implements memberlist.EventDelegate.
func (d *listDelegate) NotifyLeave(node *memberlist.Node) {
	d.ifAttached(func() { d.gossip.NotifyLeave(node) })
}

// NotifyAlive implements memberlist.AliveDelegate.
func (d *listDelegate) NotifyAlive(node *memberlist.Node) error {
	err := errDetached
	d.ifAttached(func() { err = d.gossip.NotifyAlive(node) })
	return err
}

// NotifyMerge implements memberlist.MergeDelegate.
func (d *listDelegate) NotifyMerge(nodes []*memberlist.Node) error {
	err := errDetached
	d.ifAttached(func() { err = d.gossip.NotifyMerge(nodes) })
	return err
}
