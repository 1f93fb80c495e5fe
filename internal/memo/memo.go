// Package memo caches the result of an expensive call for a short time.
package memo

import (
	"sync"
	"time"
)

// Value caches one result. The zero value is empty and ready for concurrent use.
type Value[T any] struct {
	mu       sync.Mutex // mu is held during a load, so that concurrent callers share its result.
	loadedAt time.Time
	value    T
}

// Get returns the cached value if its load began at most maxAge before this call. Otherwise it calls load. Errors are
// not cached.
func (v *Value[T]) Get(maxAge time.Duration, load func() (T, error)) (T, error) {
	oldest := time.Now().Add(-maxAge)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.loadedAt.Before(oldest) {
		start := time.Now()
		value, err := load()
		if err != nil {
			return value, err
		}
		v.loadedAt, v.value = start, value
	}
	return v.value, nil
}
