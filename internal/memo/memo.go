// Package memo caches the result of an expensive call for a short time.
package memo

import (
	"sync"
	"time"
)

// Value caches one result. The zero value is empty and ready for concurrent use.
type Value[T any] struct {
	once sync.Once
	// lock is held during a load, so that concurrent callers share its result. It is a channel because a load may wait
	// for the network, and a goroutine that waits for a mutex meanwhile would stop a virtual clock.
	lock     chan struct{}
	loadedAt time.Time
	value    T
}

// Get returns the cached value if its load began at most maxAge before this call. Otherwise it calls load. Errors are
// not cached.
func (v *Value[T]) Get(maxAge time.Duration, load func() (T, error)) (T, error) {
	oldest := time.Now().Add(-maxAge)
	v.once.Do(func() { v.lock = make(chan struct{}, 1) })
	v.lock <- struct{}{}
	defer func() { <-v.lock }()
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
