package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestStalledScanDoesNotFreezeLostTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost, scans := lostTopics{groups: []registry.LostTopics{}}, uint64(0)
		stalled := func(func(*store.View) error) error {
			scans++
			time.Sleep(time.Minute)
			return nil
		}
		for i := range uint64(2) {
			if err := lost.fill(stalled, &Status{Index: i + 1}); err != nil || scans != i+1 {
				t.Fatalf("request %d: %d scans, error %v", i+1, scans, err)
			}
			time.Sleep(maxScanInterval + time.Second)
		}
	})
}
