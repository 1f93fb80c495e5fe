package discovery

import (
	"fmt"
	"testing"

	nsq "github.com/nsqio/go-nsq"
)

// BenchmarkPick chooses an nsqd in fleets of several sizes, in which a third is ejected and a third is in another zone.
func BenchmarkPick(b *testing.B) {
	for _, size := range []int{3, 200, 2000} {
		b.Run(fmt.Sprint(size, " nsqds"), func(b *testing.B) {
			p := newPool(nsq.NewConfig(), Options{Zone: "here"})
			defer p.close()
			for i := range size {
				t := &target{NSQD: NSQD{Zone: []string{"here", "here", "elsewhere"}[i%3]}}
				p.setStateLocked(t, []State{StateReady, StateEjected, StateReady}[i%3])
				p.targets[fmt.Sprint(i)] = t
			}
			d := &delivery{message: message{topic: "orders"}}
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				p.mu.Lock()
				t, _ := p.pickLocked(d)
				p.mu.Unlock()
				if t == nil {
					b.Fatal("no nsqd was picked")
				}
			}
		})
	}
}
