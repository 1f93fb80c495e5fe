package target

import (
	"os"
	"syscall"
	"testing"
	"time"
)

func TestMetricValue(t *testing.T) {
	const text = "# HELP lookupd_x Of x.\nlookupd_x_total 7\nlookupd_x{a=\"1 2\"} 3\nlookupd_x{a=\"3\"} 1.5e+06\nlookupd_y NaNN\n"
	if got, err := metricValue(text, "lookupd_x"); err != nil || got != 1_500_003 {
		t.Errorf("%v %v, want the sum over labels, without the longer name", got, err)
	}
	for _, name := range []string{"lookupd", "lookupd_y", "lookupd_z"} {
		if got, err := metricValue(text, name); err == nil {
			t.Errorf("%s: %v, want an error", name, got)
		}
	}
}

func TestCPUTime(t *testing.T) {
	before := CPUTime(os.Getpid())
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	after := CPUTime(os.Getpid())
	want := time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	if want < before-time.Millisecond || want > after+time.Millisecond {
		t.Errorf("got %v and %v, but getrusage reported %v in between", before, after, want)
	}
	if got := CPUTime(0); got != 0 {
		t.Errorf("got %v without a process, want 0", got)
	}
}

func TestStatusBytes(t *testing.T) {
	const status = "Name:\tlookupd\nVmRSS:\t  2048 kB\nRssAnon:\t1024 kB\n"
	if got, err := statusBytes(status, "RssAnon"); err != nil || got != 1<<20 {
		t.Errorf("%v %v, want 1 MiB", got, err)
	}
	if got, err := statusBytes(status, "VmSwap"); err == nil {
		t.Errorf("%v, want an error", got)
	}
}
