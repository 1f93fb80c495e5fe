package main

import "testing"

func TestFindingsAreCachedOnlyForManySessions(t *testing.T) {
	t.Parallel()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data", "-wait-for-commit=always"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	conn := nsqd(t, d, "n", "n")
	defer conn.Close()
	var observer daemon // The status polls of d would refresh its own cache.
	scan := func(count int) sessionFindings { return observer.findingsOf(d.sessions.Load(), count) }
	first, many, few := scan(10_000), scan(10_000), scan(100)
	if &many.waiting[0] != &first.waiting[0] {
		t.Error("many sessions were scanned again")
	}
	if &few.waiting[0] == &first.waiting[0] {
		t.Error("few sessions got a cached result")
	}
}
