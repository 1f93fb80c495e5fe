package discovery

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	nsq "github.com/nsqio/go-nsq"
)

func TestProducerLeavesDrainingNSQDsUnlessAllAreDraining(t *testing.T) {
	for name, tt := range map[string]struct {
		draining []bool
		want     []string
	}{
		"none is draining":  {[]bool{false, false}, []string{"nsqd:1", "nsqd:2"}},
		"one other is left": {[]bool{true, false}, []string{"nsqd:2"}},
		"two others":        {[]bool{false, true, false}, []string{"nsqd:1", "nsqd:3"}},
		"two are draining":  {[]bool{true, true, false}, []string{"nsqd:3"}},
		"the only one":      {[]bool{true}, []string{"nsqd:1"}},
		"all are draining":  {[]bool{true, true}, []string{"nsqd:1", "nsqd:2"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := &Producer{config: *nsq.NewConfig(), targets: map[string]*target{}, changed: make(chan struct{})}
			nsqds := make([]NSQD, len(tt.draining))
			for i := range nsqds {
				nsqds[i] = NSQD{Address: fmt.Sprint("nsqd:", i+1)}
			}
			p.use(nsqds) // The producer uses all nsqds when the drain begins.
			for i, draining := range tt.draining {
				nsqds[i].Draining = draining
			}
			p.use(nsqds)
			if got := slices.Sorted(maps.Keys(p.targets)); !slices.Equal(got, tt.want) {
				t.Errorf("it publishes to %v, want %v", got, tt.want)
			}
		})
	}
}
