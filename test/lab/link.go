package lab

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"time"
)

const (
	maxFrameSize = 2048 // This exceeds the default MTU and the Ethernet header.
	// maxQueuedFrames is large enough for thousands of clients that connect at once.
	maxQueuedFrames = 8192
)

// createLink creates the two ends of the link between a host and a switch. A link with a delay is a pair of TAP devices
// with a relay between them, because not every kernel has netem. Like the network, it lasts until the process exits.
func (h *Host) createLink(s Switch) error {
	if h.Delay == 0 {
		return run("ip", "link", "add", "name", h.port(s), "type", "veth", "peer", "name", string(s), "netns", h.Name)
	}
	switchEnd, err := openTAP(h.port(s))
	if err != nil {
		return err
	}
	hostEnd, err := openTAP(h.Name + "-new")
	if err != nil {
		return errors.Join(err, switchEnd.Close())
	}
	go relay(switchEnd, hostEnd, h.Delay)
	go relay(hostEnd, switchEnd, 0)
	queue := strconv.Itoa(maxQueuedFrames)
	return runAll([][]string{
		{"ip", "link", "set", "dev", switchEnd.Name(), "txqueuelen", queue},
		{"ip", "link", "set", "dev", hostEnd.Name(), "txqueuelen", queue, "netns", h.Name, "name", string(s)},
	})
}

// relay copies frames in order until src fails. Each frame is delayed from its own arrival, so the delay does not limit
// the throughput.
func relay(dst io.Writer, src io.Reader, delay time.Duration) {
	type frame struct {
		data []byte
		due  time.Time
	}
	queue := make(chan frame, maxQueuedFrames)
	go func() {
		defer close(queue)
		for buffer := make([]byte, maxFrameSize); ; {
			n, err := src.Read(buffer)
			if err != nil {
				return
			}
			queue <- frame{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
		}
	}()
	for f := range queue {
		time.Sleep(time.Until(f.due))
		_, _ = dst.Write(f.data) // A device that is down drops the frame.
	}
}
