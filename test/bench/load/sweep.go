package load

import "time"

// Sweeper requests each topic exactly once. It runs in the caller's process and keeps its connections, so that the
// caller can measure the servers around a sweep without the cost of connecting.
type Sweeper struct {
	job     Get
	getters []*getter
}

// NewSweeper returns a Sweeper for the addresses, connections, path and topics of job. The first sweep connects.
func NewSweeper(job Get) *Sweeper {
	s := &Sweeper{job: job}
	for i := range job.Connections {
		s.getters = append(s.getters, newGetter(&s.job, i, nil))
	}
	return s
}

// Sweep requests the topics over all connections at once. Each response must have Get.Contains want times.
func (s *Sweeper) Sweep(want int) Result {
	s.job.Want = want
	start := time.Now()
	tallies := each(len(s.getters), func(worker int, t *tally) {
		for topic := worker; topic < s.job.Topics; topic += len(s.getters) {
			sent := time.Now()
			err := s.getters[worker].ask([]byte(Topic(topic)))
			t.add(time.Since(sent), err)
		}
	})
	return sum(tallies, time.Since(start))
}

// Close closes the connections.
func (s *Sweeper) Close() {
	for _, g := range s.getters {
		g.client.CloseIdleConnections()
	}
}
