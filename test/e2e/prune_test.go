package e2e_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// Deleting the topic erases the record of when its nsqds left, and prune must keep the pause then too.
func TestScheduledPruneKeepsThePauseOfARestartingNSQD(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		earlier := f.startNSQD(t)
		createByHand(t, earlier, "orders", repairedChannels...)
		f.connect(t, earlier)
		f.waitListed(t, "orders", earlier)
		d := f.pauseInRepair(t)
		must(t, earlier.Stop(patience))
		f.waitSessions(t, 0)
		pruneKeeps := func(reason string) {
			t.Helper()
			out := f.world.mustShell(f.lookupctl() + " prune")
			if !strings.Contains(out, reason) || strings.Contains(out, "Forgot") || strings.Contains(out, "Deleted") {
				t.Fatalf("want %q, and nothing forgotten or deleted:\n%s", reason, out)
			}
		}
		pruneKeeps("within the last day")
		f.world.mustShell(f.lookupctl() + " topic delete orders")
		pruneKeeps("the age is unknown")
		f.world.start(d)
		f.connect(t, d)
		eventually(t, func(ctx context.Context) error { return hasTopic(ctx, d, "orders", topicState{paused: false}) })
	})
}

func TestAdvisedPruneForgetsThePauseOfADeletedTopic(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		f.pauseInRepair(t)
		f.waitSessions(t, 0)
		f.world.mustShell(f.lookupctl() + " topic delete orders")
		f.pruneAsAdvised(t, "--unknown")
		f.waitHealthy(t)
	})
}

// pruneAsAdvised waits until check advises a prune of the topic orders with a flag, and runs that command.
func (f *repairFleet) pruneAsAdvised(t *testing.T, flag string) {
	t.Helper()
	advice := regexp.MustCompile(`\(lookupctl( prune ` + flag + `\S* orders)\)`)
	var match []string
	eventually(t, func(ctx context.Context) error {
		out, _ := f.world.shell(ctx, f.lookupctl()+" check") // The pause makes it fail.
		match = advice.FindStringSubmatch(out)
		if match == nil {
			return fmt.Errorf("no advice to prune with %s:\n%s", flag, out)
		}
		return nil
	})
	if out := f.world.mustShell(f.lookupctl() + match[1]); !strings.Contains(out, "Forgot 1 leftover") {
		t.Fatalf("%s:\n%s", match[0], out)
	}
}
