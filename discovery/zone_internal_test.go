package discovery

import "testing"

// TestZones: a publisher prefers its own zone, and without one it uses all nsqds.
func TestZones(t *testing.T) {
	for zone, want := range map[string]int{"": 3, "a": 1, "elsewhere": 3} {
		p := &Producer{options: Options{Zone: zone}, targets: map[string]*target{
			"1": {NSQD: NSQD{Zone: "a"}}, "2": {NSQD: NSQD{Zone: "b"}}, "3": {},
		}}
		used := map[*target]bool{}
		for range 200 {
			chosen, _ := p.pick(func(*target) bool { return true })
			used[chosen] = true
			chosen.open.Add(-1)
		}
		if len(used) != want {
			t.Errorf("a publisher of zone %q uses %d nsqds, want %d", zone, len(used), want)
		}
	}
}
