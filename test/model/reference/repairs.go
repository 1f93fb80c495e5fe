package reference

import "github.com/lookupd/lookupd/registry"

// Placement is a topic on an nsqd.
type Placement struct {
	Topic    string
	Producer registry.ProducerID
}

// Repair is an unfinished repair. registry.Repair documents the fields.
type Repair struct {
	Index           uint64
	Hidden, Pausing bool
}

// gap records that an nsqd has a topic without its channels.
type gap struct{ intended, failed bool }

func isDurableChannel(name registry.Name) bool {
	return name.Channel != "" && !registry.IsEphemeral(name.Channel)
}

func (r *Registry) derivesRepairs() bool { return sessionFormat <= r.format && r.format < repairFormat }

// openGap is called before h registers a topic without a channel.
func (r *Registry) openGap(h Holder, topic string, wantsRepair bool) {
	at, name := Placement{topic, h.Producer}, registry.Name{Topic: topic}
	g := r.gaps[at]
	if !r.derivesRepairs() || !r.hasDurableChannel(topic) || g.intended || r.Names[name][h] {
		return
	}
	for other := range r.Names {
		if other.Topic == topic && other.Channel != "" && r.Offers(h.Producer, other) {
			return
		}
	}
	r.gaps[at] = g
	repair, running := r.Repairs[at]
	if isNew := !r.Offers(h.Producer, name); wantsRepair && !g.failed && (isNew || !running) {
		r.Repairs[at] = Repair{Index: r.index, Hidden: isNew, Pausing: repair.Pausing}
	}
}

// closeGap ends a gap, and its repair unless the topic may be paused.
func (r *Registry) closeGap(at Placement, evenIntended bool) {
	g, found := r.gaps[at]
	if !found || !r.derivesRepairs() {
		return
	}
	if evenIntended || !g.intended {
		delete(r.gaps, at)
	}
	if repair := r.Repairs[at]; repair.Pausing {
		r.Repairs[at] = Repair{Index: repair.Index, Pausing: true}
	} else {
		delete(r.Repairs, at)
	}
}

// noteUnregistered is called after an nsqd has deleted a name. held is set if h had it.
func (r *Registry) noteUnregistered(h Holder, name registry.Name, held bool) {
	at := Placement{name.Topic, h.Producer}
	if name.Channel == "" {
		r.closeGap(at, true)
	}
	if !r.derivesRepairs() || !held || !isDurableChannel(name) {
		return
	}
	for other, holders := range r.Names {
		if other.Topic == name.Topic && isDurableChannel(other) && holders[h] {
			return
		}
	}
	r.gaps[at] = gap{intended: true}
}

func (r *Registry) advanceRepair(step registry.AdvanceRepair) {
	at := Placement{step.Topic, step.Producer}
	repair, found := r.Repairs[at]
	if !found || !r.derivesRepairs() || repair.Index != step.Index {
		return
	}
	switch step.Step {
	case registry.RepairList:
		repair.Hidden = false
		r.Repairs[at] = repair
	case registry.RepairPause:
		repair.Pausing = true
		r.Repairs[at] = repair
	case registry.RepairFailed:
		if g, found := r.gaps[at]; found {
			r.gaps[at] = gap{intended: g.intended, failed: step.Failure != ""}
		}
		delete(r.Repairs, at)
	case registry.RepairDone, registry.RepairUnneeded:
		r.closeGap(at, false)
		delete(r.Repairs, at)
	}
}

// Lists reports whether /lookup of a topic returns the producer.
func (r *Registry) Lists(p registry.ProducerID, topic string) bool {
	return r.shows(p, registry.Name{Topic: topic}) && r.Tombs[topic][p] == 0 && !r.Drains[p].Finished &&
		!r.Repairs[Placement{topic, p}].Hidden
}
