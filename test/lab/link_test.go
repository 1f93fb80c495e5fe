package lab

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestRelayDelaysEachFrameFromItsArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frames, interval, delay = 20, time.Millisecond, 5 * time.Millisecond
		src, sender := io.Pipe()
		receiver, dst := io.Pipe()
		go relay(dst, src, delay)
		start := time.Now()
		go func() {
			defer sender.Close()
			for i := range byte(frames) {
				_, _ = sender.Write([]byte{i})
				time.Sleep(interval)
			}
		}()
		for i := range byte(frames) {
			var frame [1]byte
			_, err := receiver.Read(frame[:])
			if got, want := time.Since(start), time.Duration(i)*interval+delay; frame[0] != i || got != want {
				t.Errorf("got frame %d after %v (error %v), want frame %d after %v", frame[0], got, err, i, want)
			}
		}
	})
}
