package front

import "testing"

type closeCounter struct{ closed int }

func (c *closeCounter) Close() error {
	c.closed++
	return nil
}

func TestInFlightClosesOnlyTheOldestBeyondTheLimit(t *testing.T) {
	const size = maxInFlightBytes / 16
	memory := make([]byte, 2*size) // Bodies that overlap count separately, which keeps the test small.
	body := func(i int) []byte { return memory[i : i+size] }
	var f inFlight
	var finish []func()
	add := func(i int) *closeCounter {
		conn := &closeCounter{}
		finish = append(finish, f.Add(body(i), conn))
		return conn
	}

	popular, slow := add(0), add(1)
	for i := 2; i < 16; i++ {
		add(i)
	}
	for range 1000 { // Clients that share a body take no more memory.
		add(0)
	}
	f.Add(body(2), &closeCounter{})()
	if popular.closed+slow.closed > 0 {
		t.Fatal("a connection was closed within the limit")
	}
	if newest := add(16); slow.closed != 1 || popular.closed+newest.closed > 0 {
		t.Errorf("closed: slow %d, popular %d, newest %d", slow.closed, popular.closed, newest.closed)
	}
	for _, done := range finish {
		done()
	}
	if f.size != 0 || f.bodies.Len() != 0 || len(f.byData) != 0 {
		t.Errorf("%d bytes in %d bodies are left", f.size, f.bodies.Len())
	}
}
