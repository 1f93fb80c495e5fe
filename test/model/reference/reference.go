// Package reference is the registry once more, in plain maps: what the commands
// of the log make of it, by the rules for commands alone. It shares no code with
// package store, so that tests can hold one against the other; nothing that
// serves clients uses it. Its values belong to one goroutine.
package reference

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// Holder is a peer through which a producer declares names.
type Holder struct {
	Producer registry.ProducerID
	Node     registry.NodeID
}

// Drain is the mark of an nsqd that publishers are to leave.
type Drain struct {
	SetAt    uint64
	Finished bool
}

// Registry is the state. Readers may look at the maps, Apply alone changes them.
type Registry struct {
	Sessions map[Holder]registry.SessionState
	Infos    map[registry.ProducerID]registry.ProducerInfo
	Names    map[registry.Name]map[Holder]bool // a topic has Channel ""
	Tombs    map[string]map[registry.ProducerID]uint64
	Drains   map[registry.ProducerID]Drain
	Batches  map[registry.NodeID][2]uint64 // epoch and number of each origin's last one
	// Repairs has the repairs of cluster formats 5 and 6. It is empty from repairFormat on, and lookups then omit no
	// nsqd for a repair. The simulation judges those repairs by the log and by their effect on the nsqds.
	Repairs map[Placement]Repair

	index   uint64                   // index is that of the current command.
	touched map[registry.Name]uint64 // touched is the index at which a name was created or last lost a holder.

	format    int
	deleted   map[registry.Name]uint64 // deleted is the index of an operator's latest delete of a name.
	changed   map[registry.Name]uint64 // changed is the index at which a name was last created or gained an nsqd.
	processes map[Holder]process       // processes has the nsqd process whose names a holder has, if that is known.
	gaps      map[Placement]gap
	drainedAt map[registry.ProducerID]uint64 // drainedAt is the index of an operator's latest command for a drain.
	created   map[registry.Name]uint64       // created is the index at which a name came into existence.
	// ends says how each name lost its last holder, until it gets another.
	ends  map[registry.Name]end
	peers []registry.NodeID // peers is in the order of their first sessions.

	absences map[string]absence
	// withdrawing is the session in which the current command's nsqd unregisters names. It is zero for other commands.
	withdrawing registry.SessionID
}

// sessionFormat is the first cluster format with conditional commands and start times, and without adoption.
const sessionFormat = 5

// conditionFormat is the first cluster format that records when a name has changed.
const conditionFormat = 6

// repairFormat is the first cluster format that derives repairs from the wanted channels.
const repairFormat = 7

// identityFormat is the first format in which a new process also replaces one with another hostname.
const identityFormat = 8

// process identifies one run of an nsqd.
type process struct {
	hostname  string
	httpPort  int
	startTime int64
}

// New returns an empty Registry in the first cluster format. A RaiseFormat changes its rules.
func New() *Registry {
	return &Registry{
		Sessions: map[Holder]registry.SessionState{},
		Infos:    map[registry.ProducerID]registry.ProducerInfo{},
		Names:    map[registry.Name]map[Holder]bool{},
		Tombs:    map[string]map[registry.ProducerID]uint64{},
		Drains:   map[registry.ProducerID]Drain{},
		Batches:  map[registry.NodeID][2]uint64{},
		Repairs:  map[Placement]Repair{},
		touched:  map[registry.Name]uint64{},

		deleted:   map[registry.Name]uint64{},
		changed:   map[registry.Name]uint64{},
		processes: map[Holder]process{},
		gaps:      map[Placement]gap{},
		drainedAt: map[registry.ProducerID]uint64{},
		created:   map[registry.Name]uint64{},
		ends:      map[registry.Name]end{},
		absences:  map[string]absence{},
	}
}

// Fresh reports whether a batch takes effect, and notes it.
func (r *Registry) Fresh(origin registry.NodeID, epoch, number uint64) bool {
	last := r.Batches[origin]
	if epoch < last[0] || epoch == last[0] && number <= last[1] {
		return false
	}
	r.Batches[origin] = [2]uint64{epoch, number}
	return true
}

// Apply does one command at index and returns its refusal.
func (r *Registry) Apply(index, term uint64, command registry.Command) error {
	r.index, r.withdrawing = index, registry.SessionID{}
	switch m := command.(type) {
	case registry.OpenSession:
		return r.open(m.Session, m.Producer, m.StartTime)
	case registry.CloseSession:
		r.close(m.Session, m.Producer)
	case registry.EndOrphan:
		if m.Term != term {
			return registry.ErrTermEnded
		}
		r.endOrphan(m)
	case registry.SuspendSession:
		return r.suspend(m.Session, m.Producer, true)
	case registry.ResumeSession:
		return r.suspend(m.Session, m.Producer, false)
	case registry.Register:
		return r.register(m, false)
	case registry.RegisterAndRepair:
		return r.register(registry.Register{Session: m.Session, Producer: m.Producer, Topic: m.Topic}, true)
	case registry.AdvanceRepair:
		if m.Term != term {
			return registry.ErrTermEnded
		}
		r.advanceRepair(m)
	case registry.Unregister:
		h, name := Holder{m.Producer, m.Session.Node}, registry.Name{Topic: m.Topic, Channel: m.Channel}
		held := r.Names[name][h]
		r.withdrawing = m.Session
		if err := r.unregister(m.Session, m.Producer, m.Topic, m.Channel); err != nil {
			return err
		}
		r.noteUnregistered(h, name, held)
	case registry.Release:
		return r.unregister(m.Session, m.Producer, m.Topic, m.Channel)
	case registry.UnlessDeleted:
		name, _ := registry.Creates(m.Command)
		deleted := max(r.deleted[name], r.deleted[registry.Name{Topic: name.Topic}])
		if deleted > m.After && !r.Exists(name.Topic, name.Channel) {
			return registry.ErrDeleted
		}
		return r.Apply(index, term, m.Command)
	case registry.UnlessChanged:
		if r.lastChange(m.Command) > m.After {
			return registry.ErrConflict
		}
		return r.Apply(index, term, m.Command)
	case registry.UnlessCreated:
		if name := target(m.Command); r.Exists(name.Topic, name.Channel) && r.created[name] > m.After {
			return registry.ErrConflict
		}
		return r.Apply(index, term, m.Command)
	case registry.CreateTopic:
		r.create(registry.Name{Topic: m.Topic})
	case registry.RelistTopic:
		r.create(registry.Name{Topic: m.Topic})
	case registry.CreateChannel:
		r.create(registry.Name{Topic: m.Topic})
		r.create(registry.Name(m))
	case registry.RequireChannel:
		return r.Apply(index, term, registry.CreateChannel(m))
	case registry.DeleteTopic:
		r.deleteTopic(m.Topic)
		r.recordDeletion(registry.Name{Topic: m.Topic})
	case registry.DeleteChannel:
		if _, ok := r.Names[registry.Name(m)]; !ok {
			return registry.ErrChannelNotFound
		}
		delete(r.Names, registry.Name(m))
		r.recordDeletion(registry.Name(m))
		r.dropIfSpent(m.Topic)
	case registry.DeletePendingChannel:
		name := target(m)
		r.recordDeletion(name)
		if err := r.Apply(index, term, registry.DeleteChannel(name)); !m.Listed {
			return err
		}
	case registry.ConfirmDeletion:
		r.confirmDeletion(m)
	case registry.Tombstone:
		r.tombstone(m.Topic, m.Node, index)
	case registry.EndTombstone:
		if r.Tombs[m.Topic][m.Producer] == m.SetAt {
			delete(r.Tombs[m.Topic], m.Producer)
		}
	case registry.Asked:
		if set, ok := m.Command.(registry.SetDrain); ok {
			r.drainedAt[set.Producer] = index
		}
		return r.Apply(index, term, m.Command)
	case registry.SetDrain:
		if _, marked := r.Drains[m.Producer]; !m.On {
			delete(r.Drains, m.Producer)
			r.noteDrainChanged(m.Producer)
		} else if !marked {
			r.Drains[m.Producer] = Drain{SetAt: index}
		}
	case registry.FinishDrain:
		if r.Drains[m.Producer] == (Drain{SetAt: m.SetAt}) {
			r.Drains[m.Producer] = Drain{SetAt: m.SetAt, Finished: true}
			r.noteDrainChanged(m.Producer)
		}
	case registry.Prune:
		r.prune(registry.Name{Topic: m.Topic, Channel: m.Channel}, m.ListedAt)
	case registry.RaiseFormat:
		r.format = max(r.format, m.Format)
	case registry.Noop, registry.Acknowledge, registry.RecordMembers, registry.RecordEvent, registry.ConfirmOptOut,
		registry.Forget:
		// They change no lookup.
	default:
		panic(fmt.Sprintf("reference: %T", command)) // a kind that was added and forgotten here
	}
	return nil
}

// lastChange returns the index of the latest change of what a conditional command would change, or 0.
func (r *Registry) lastChange(command registry.Command) uint64 {
	if set, ok := command.(registry.SetDrain); ok {
		return r.drainedAt[set.Producer]
	}
	if name := target(command); r.Exists(name.Topic, name.Channel) {
		return r.changed[name]
	}
	return 0
}

// target returns the name whose change refuses a conditional command.
func target(command registry.Command) registry.Name {
	switch m := command.(type) {
	case registry.DeleteTopic:
		return registry.Name{Topic: m.Topic}
	case registry.DeleteChannel:
		return registry.Name(m)
	case registry.DeletePendingChannel:
		return registry.Name{Topic: m.Topic, Channel: m.Channel}
	case registry.Tombstone:
		return registry.Name{Topic: m.Topic}
	}
	panic(fmt.Sprintf("reference: a condition on %T", command))
}

func (r *Registry) recordChange(name registry.Name) {
	if r.format >= conditionFormat {
		r.changed[name] = r.index
	}
}

func (r *Registry) recordDeletion(name registry.Name) {
	if r.format >= sessionFormat {
		r.deleted[name] = r.index
	}
}

func (r *Registry) open(id registry.SessionID, info registry.ProducerInfo, startTime int64) error {
	h := Holder{info.ID(), id.Node}
	if !slices.Contains(r.peers, id.Node) {
		r.peers = append(r.peers, id.Node)
	}
	if s, ok := r.Sessions[h]; ok && s.ID.Newer(id) {
		return registry.ErrSessionNotOpen
	}
	if r.format >= sessionFormat && startTime > 0 {
		anyHost := r.format >= identityFormat && r.processes[h].startTime != startTime
		for other, p := range r.processes {
			sameHost := anyHost || p.hostname == info.Hostname
			sameNSQD := other.Producer == h.Producer && sameHost && p.httpPort == info.HTTPPort
			if sameNSQD && p.startTime < startTime {
				r.close(r.Sessions[other].ID, other.Producer)
			}
		}
		r.processes[h] = process{info.Hostname, info.HTTPPort, startTime}
	}
	if s, ok := r.Sessions[h]; !ok || s.ID != id {
		r.Sessions[h] = registry.SessionState{ID: id}
		if r.format < sessionFormat {
			r.adopt(h)
		}
	}
	r.Infos[h.Producer] = info
	return nil
}

// adopt makes h hold what other peers hold for its producer.
func (r *Registry) adopt(h Holder) {
	var offered []registry.Name
	for name := range r.Names {
		if r.Offers(h.Producer, name) {
			offered = append(offered, name)
		}
	}
	slices.SortFunc(offered, func(a, b registry.Name) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
	})
	for _, name := range offered[:min(len(offered), registry.MaxAdopted)] {
		r.Names[name][h] = true
	}
}

func (r *Registry) close(id registry.SessionID, p registry.ProducerID) {
	h := Holder{p, id.Node}
	s, ok := r.Sessions[h]
	if !ok || s.ID.Newer(id) {
		return
	}
	for _, name := range r.Held(h) {
		if name.Channel == "" {
			r.letGo(h, name.Topic)
		}
	}
	delete(r.Sessions, h)
	delete(r.processes, h)
}

func (r *Registry) isOpen(h Holder, id registry.SessionID) bool {
	s, ok := r.Sessions[h]
	return ok && s.ID == id
}

func (r *Registry) suspend(id registry.SessionID, p registry.ProducerID, suspended bool) error {
	h := Holder{p, id.Node}
	if !r.isOpen(h, id) {
		return registry.ErrSessionNotOpen
	}
	r.Sessions[h] = registry.SessionState{ID: id, Suspended: suspended}
	return nil
}

func (r *Registry) register(m registry.Register, wantsRepair bool) error {
	h := Holder{m.Producer, m.Session.Node}
	if !r.isOpen(h, m.Session) {
		return registry.ErrSessionNotOpen
	}
	if m.Channel == "" {
		r.openGap(h, m.Topic, wantsRepair)
	} else {
		r.closeGap(Placement{m.Topic, m.Producer}, !registry.IsEphemeral(m.Channel))
	}
	for _, name := range []registry.Name{{Topic: m.Topic}, {Topic: m.Topic, Channel: m.Channel}} {
		if r.add(name); !r.Offers(m.Producer, name) {
			r.recordChange(name)
		}
		r.Names[name][h] = true
		delete(r.ends, name)
	}
	if !r.Drains[m.Producer].Finished {
		delete(r.absences, m.Topic)
	}
	return nil
}

func (r *Registry) unregister(id registry.SessionID, p registry.ProducerID, topic, channel string) error {
	h := Holder{p, id.Node}
	if !r.isOpen(h, id) {
		return registry.ErrSessionNotOpen
	}
	if channel == "" {
		r.letGo(h, topic)
	} else {
		r.release(registry.Name{Topic: topic, Channel: channel}, h)
	}
	r.dropIfLeft(registry.Name{Topic: topic, Channel: channel})
	return nil
}

func (r *Registry) release(name registry.Name, h Holder) {
	if r.Names[name][h] {
		delete(r.Names[name], h)
		r.touched[name] = r.index
		if r.Offers(h.Producer, name) {
			return
		}
		r.noteGivenUp(name, h.Producer)
		if name.Channel == "" {
			r.closeGap(Placement{name.Topic, h.Producer}, false)
		}
	}
}

func (r *Registry) create(name registry.Name) {
	r.add(name)
	r.touched[name] = r.index
	if e, found := r.ends[name]; found {
		e.recreated = true
		r.ends[name] = e
	}
	r.recordChange(name)
}

func (r *Registry) prune(name registry.Name, listedAt uint64) {
	hasChannels := name.Channel == "" && len(r.Lookup(name.Topic).Channels) > 0
	if len(r.Names[name]) == 0 && r.touched[name] <= listedAt && !hasChannels {
		if r.Exists(name.Topic, name.Channel) {
			r.recordDeletion(name)
		}
		if delete(r.Names, name); name.Channel == "" {
			r.deleteTopic(name.Topic)
		}
	}
}

// letGo takes h off a topic and its channels.
func (r *Registry) letGo(h Holder, topic string) {
	for _, name := range r.Held(h) {
		if name.Topic == topic {
			r.release(name, h)
			r.dropIfLeft(name)
		}
	}
	for p := range r.Tombs[topic] {
		if !r.Offers(p, registry.Name{Topic: topic}) {
			delete(r.Tombs[topic], p)
		}
	}
}

// Offers reports whether any peer holds the name for the producer.
func (r *Registry) Offers(p registry.ProducerID, name registry.Name) bool {
	for h := range r.Names[name] {
		if h.Producer == p {
			return true
		}
	}
	return false
}

// dropIfLeft ends an ephemeral name that nobody holds any more. From sessionFormat on, durable channels keep their
// topic.
func (r *Registry) dropIfLeft(name registry.Name) {
	holders, exists := r.Names[name]
	switch {
	case !exists || len(holders) > 0 || !registry.IsEphemeral(cmp.Or(name.Channel, name.Topic)):
	case name.Channel != "":
		delete(r.Names, name)
	case r.format < sessionFormat || !r.hasDurableChannel(name.Topic):
		r.deleteTopic(name.Topic)
	}
}

func (r *Registry) hasDurableChannel(topic string) bool {
	for name := range r.Names {
		if name.Topic == topic && isDurableChannel(name) {
			return true
		}
	}
	return false
}

func (r *Registry) deleteTopic(topic string) {
	maps.DeleteFunc(r.Names, func(n registry.Name, _ map[Holder]bool) bool { return n.Topic == topic })
	delete(r.Tombs, topic)
	delete(r.absences, topic)
	for at := range r.gaps {
		if at.Topic == topic {
			r.closeGap(at, true)
		}
	}
}

func (r *Registry) add(name registry.Name) {
	if r.Names[name] == nil {
		r.Names[name], r.touched[name] = map[Holder]bool{}, r.index
		if delete(r.ends, name); r.format >= repairFormat {
			r.created[name] = r.index
		}
		if isDurableChannel(name) {
			r.recordChange(registry.Name{Topic: name.Topic})
		}
	}
}

func (r *Registry) tombstone(topic, node string, index uint64) {
	for h := range r.Names[registry.Name{Topic: topic}] {
		if r.Infos[h.Producer].IsNode(node) {
			if r.Tombs[topic] == nil {
				r.Tombs[topic] = map[registry.ProducerID]uint64{}
			}
			r.Tombs[topic][h.Producer] = index
		}
	}
}

// Held returns what h holds: channels before their topic.
func (r *Registry) Held(h Holder) []registry.Name {
	var held []registry.Name
	for name, holders := range r.Names {
		if holders[h] {
			held = append(held, name)
		}
	}
	slices.SortFunc(held, CompareNames)
	return held
}

// CompareNames has channels before their topic.
func CompareNames(a, b registry.Name) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(b.Channel, a.Channel))
}

// shows reports whether one who holds the name for p has a session that is not suspended.
func (r *Registry) shows(p registry.ProducerID, name registry.Name) bool {
	for h := range r.Names[name] {
		if s, open := r.Sessions[h]; h.Producer == p && open && !s.Suspended {
			return true
		}
	}
	return false
}

// Topics returns the names of all topics, sorted.
func (r *Registry) Topics() []string {
	topics := []string{}
	for name := range r.Names {
		if name.Channel == "" {
			topics = append(topics, name.Topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// Exists reports whether there is the topic, or the channel of it.
func (r *Registry) Exists(topic, channel string) bool {
	return r.Names[registry.Name{Topic: topic, Channel: channel}] != nil
}

// Nodes returns what /nodes shows, by producer.
func (r *Registry) Nodes() []registry.Node {
	nodes, topics := []registry.Node{}, r.Topics()
	for _, p := range r.producers() {
		node := registry.Node{ProducerInfo: r.Infos[p], Topics: []string{}, Tombstones: []bool{}}
		for _, topic := range topics {
			if r.shows(p, registry.Name{Topic: topic}) {
				node.Topics = append(node.Topics, topic)
				node.Tombstones = append(node.Tombstones, r.Tombs[topic][p] > 0 || r.Drains[p].Finished)
			}
		}
		if r.isShown(p) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// isShown reports whether one of p's sessions is not suspended.
func (r *Registry) isShown(p registry.ProducerID) bool {
	for h, s := range r.Sessions {
		if h.Producer == p && !s.Suspended {
			return true
		}
	}
	return false
}

// Lookup returns what /lookup shows of a topic.
func (r *Registry) Lookup(topic string) registry.Topic {
	t := registry.Topic{Channels: []string{}, Producers: []registry.ProducerInfo{}}
	for name := range r.Names {
		if name.Topic == topic && name.Channel != "" {
			t.Channels = append(t.Channels, name.Channel)
		}
	}
	slices.Sort(t.Channels)
	for _, p := range r.producers() {
		if r.Lists(p, topic) {
			t.Producers = append(t.Producers, r.Infos[p])
		}
	}
	return t
}

// producers returns those with a session, sorted.
func (r *Registry) producers() []registry.ProducerID {
	set := map[registry.ProducerID]bool{}
	for h := range r.Sessions {
		set[h.Producer] = true
	}
	return slices.Sorted(maps.Keys(set))
}
