package model_test

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/storetest"
	"github.com/lookupd/lookupd/test/model/reference"
)

type holder = reference.Holder

func holderOf(p registry.ProducerID, node registry.NodeID) holder {
	return holder{Producer: p, Node: node}
}

// answers are what clients can ask, and what is behind it.
type answers struct {
	Topics   []string
	Lookups  map[string]registry.Topic
	Nodes    []registry.Node
	Holders  []string
	Sessions []string
	Repairs  map[reference.Placement]reference.Repair
}

// checkAgainstReference returns an error unless a state is consistent and agrees with the reference. repairs is nil
// before store.RepairFormat, where the reference has the repairs itself.
func checkAgainstReference(v *store.View, r *reference.Registry, repairs *repairLog) error {
	want, got := answersOfModel(r), answersOf(v)
	if repairs == nil {
		want.Repairs, got.Repairs = r.Repairs, repairsOf(v)
	} else {
		for topic, t := range want.Lookups {
			want.Lookups[topic] = repairs.withoutHidden(topic, t)
		}
	}
	if !reflect.DeepEqual(want, got) { // cmp is much slower.
		return fmt.Errorf("the state differs (-reference +state):\n%s", cmp.Diff(want, got))
	}
	return v.Check()
}

// answersOfModel asks the reference.
func answersOfModel(r *reference.Registry) answers {
	shown := slices.DeleteFunc(r.Topics(), r.IsWithdrawn)
	a := answers{Topics: shown, Lookups: map[string]registry.Topic{}, Nodes: r.Nodes()}
	for _, topic := range r.Topics() {
		a.Lookups[topic] = r.Lookup(topic)
	}
	for name, holders := range r.Names {
		for h := range holders {
			a.Holders = append(a.Holders, fmt.Sprint(name, " ", h))
		}
	}
	slices.Sort(a.Holders)
	for h, s := range r.Sessions {
		a.Sessions = append(a.Sessions, fmt.Sprint(h, " ", s))
	}
	slices.Sort(a.Sessions)
	return a
}

func repairsOf(v *store.View) map[reference.Placement]reference.Repair {
	repairs := map[reference.Placement]reference.Repair{}
	for _, r := range v.Repairs() {
		at := reference.Placement{Topic: r.Topic, Producer: r.NSQD.ID()}
		repairs[at] = reference.Repair{Index: r.Index, Hidden: r.Hidden, Pausing: r.Pausing}
	}
	return repairs
}

// answersOf asks the state.
func answersOf(v *store.View) answers {
	a := answers{Topics: v.Topics(), Lookups: map[string]registry.Topic{}, Nodes: v.Nodes()}
	for topic := range v.TopicsFrom("") {
		a.Lookups[topic], _ = v.Topic(topic)
	}
	for _, reg := range storetest.Registrations(v) {
		for _, node := range reg.Holders {
			a.Holders = append(a.Holders, fmt.Sprint(store.Name{Topic: reg.Topic, Channel: reg.Channel}, " ", holderOf(reg.Producer.ID(), node)))
		}
	}
	slices.Sort(a.Holders)
	for _, s := range v.Sessions() {
		a.Sessions = append(a.Sessions, fmt.Sprint(holderOf(s.Producer, s.ID.Node), " ", s.SessionState))
	}
	slices.Sort(a.Sessions)
	return a
}
