package cache

import (
	"bytes"
	"compress/gzip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Body is the body of a response, which many requests can share. It is safe for concurrent use.
type Body struct {
	Plain []byte // Plain must not be modified.

	mu      sync.Mutex
	gzipped []byte // gzipped is nil until a request has needed it.
	skipped int    // skipped counts the requests that got Plain for lack of budget.
}

// A Compressor accepts so many bytes, which takes about a twentieth of a core. A topic that changes between any two
// lookups would otherwise make each of them several times as expensive, just when the peer is busiest.
const (
	compressionRate  = 4 << 20 // This is in bytes per second.
	compressionBurst = 16 << 20
)

// maxSkipped is about how many uncompressed responses cost as much CPU time as compressing one. A body that is
// requested more often is compressed even beyond the budget.
const maxSkipped = 32

// Compressor compresses bodies within a budget of CPU time. It is safe for concurrent use.
type Compressor struct {
	budget  *rate.Limiter
	writers sync.Pool
}

// NewCompressor returns a Compressor that has its full budget.
func NewCompressor() *Compressor {
	c := &Compressor{budget: rate.NewLimiter(compressionRate, compressionBurst)}
	c.writers.New = func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // This fails only for an invalid level.
		return w
	}
	return c
}

// Gzip returns the body in gzip format, which it computes only once. It returns nil if that is not worth its cost.
func (c *Compressor) Gzip(b *Body) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.gzipped != nil:
	case b.skipped == maxSkipped || c.budget.AllowN(time.Now(), len(b.Plain)):
		b.gzipped = c.compress(b.Plain)
	default:
		b.skipped++
	}
	return b.gzipped
}

func (c *Compressor) compress(plain []byte) []byte {
	w := c.writers.Get().(*gzip.Writer)
	defer c.writers.Put(w)
	var out bytes.Buffer
	w.Reset(&out)
	_, _ = w.Write(plain) // Writes to a bytes.Buffer cannot fail.
	_ = w.Close()
	return bytes.Clone(out.Bytes()) // The copy has no spare capacity for the cache to keep.
}
