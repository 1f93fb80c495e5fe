package cache

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCompressorChargesEachBodyOnceToItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		c := NewCompressor()
		c.budget.AllowN(time.Now(), compressionBurst-size) // This leaves enough for one body.
		first, second := &Body{Plain: make([]byte, size)}, &Body{Plain: make([]byte, size)}
		if c.Gzip(first) == nil {
			t.Fatal("a body within the budget is not compressed")
		}
		if c.Gzip(second) != nil {
			t.Error("a body beyond the budget is compressed")
		}
		if c.Gzip(first) == nil {
			t.Error("the compressed copy of the first body is not kept")
		}
		time.Sleep(time.Second)
		if c.Gzip(second) == nil {
			t.Error("the budget does not recover")
		}
	})
}

func TestPopularBodyIsCompressedBeyondTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, body := NewCompressor(), &Body{Plain: make([]byte, 1000)}
		c.budget.AllowN(time.Now(), compressionBurst)
		for i := range maxSkipped + 1 {
			if compressed := c.Gzip(body) != nil; compressed != (i == maxSkipped) {
				t.Fatalf("request %d is compressed: %t", i, compressed)
			}
		}
	})
}
