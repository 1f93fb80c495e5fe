package model_test

// This file judges the writes that go through the load balancer.

// checkBalancedWrite checks a write to the load balancer when it is sent. A leader may use that address only if it has
// just found a single nsqd there.
func (o *oracle) checkBalancedWrite(c network, x exchange, topic string) {
	var established, joined int
	for _, n := range o.w.nsqds {
		switch {
		case n.process == nil:
		case o.w.now() > n.process.startedAt+repairTime:
			established++
		default:
			joined++
		}
	}
	switch {
	case established+joined == 1 && !x.isStray():
	case established <= 1 && joined > 0:
		o.exempt(joinedBalancer)
	default:
		o.violated(ruleIdentified, "%s writes to %s through the load balancer", c.id, x.to.address)
	}
	if x.isStray() {
		o.disturbedByBalancer(x.meantFor, topic)
	}
}

// disturbedByBalancer is called for both nsqds when a write that is meant for one reaches the other. On either,
// messages may then flow before the topic has all its channels.
func (o *oracle) disturbedByBalancer(n *nsqd, topic string) {
	if t := n.topics[topic]; t != nil {
		o.waive(n, t, joinedBalancer)
	}
}
