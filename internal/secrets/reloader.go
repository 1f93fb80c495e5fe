package secrets

import (
	"sync/atomic"
	"time"
)

// Reloader holds the last usable content of secret files. Current is safe for concurrent use, and one goroutine calls
// Reload.
type Reloader[T interface{ Same(T) bool }] struct {
	load    func() (T, error)
	current atomic.Pointer[T]
	failure Failure
}

// NewReloader returns a Reloader that holds first until load returns something else.
func NewReloader[T interface{ Same(T) bool }](first T, load func() (T, error)) *Reloader[T] {
	r := &Reloader[T]{load: load}
	r.current.Store(&first)
	return r
}

// OpenCertificates loads certificates, or a placeholder that nobody accepts if the files are unusable. With an
// ErrDates it returns the Reloader too.
func OpenCertificates(load func(now time.Time) (*Certificates, error)) (*Reloader[*Certificates], error) {
	first, err := load(time.Now())
	if first == nil {
		if first, err = placeholder(time.Now()); err != nil {
			return nil, err
		}
	}
	return NewReloader(first, func() (*Certificates, error) { return load(time.Now()) }), err
}

// Current returns the content that was loaded last.
func (r *Reloader[T]) Current() T { return *r.current.Load() }

// Reload reads the files, and reports whether Current has changed. It returns a lasting error only once.
func (r *Reloader[T]) Reload() (changed bool, err error) {
	next, err := r.load()
	if r.failure.Observe(err) {
		return false, err
	}
	if changed = err == nil && !next.Same(r.Current()); changed {
		r.current.Store(&next)
	}
	return changed, nil
}

// Failure tracks a lasting error in loading files. An error counts only if it occurs twice in a row, because a
// certificate and its key are not replaced atomically. The zero value is ready for use by one goroutine.
type Failure struct {
	text    string
	repeats int
}

// Observe records the result of a load, and reports whether its error has just become a lasting one.
func (f *Failure) Observe(err error) bool {
	switch {
	case err == nil:
		*f = Failure{}
	case err.Error() == f.text:
		f.repeats++
	default:
		*f = Failure{text: err.Error()}
	}
	return f.repeats == 1
}

// Lasts reports whether the last two loads have failed with the same error.
func (f *Failure) Lasts() bool { return f.repeats > 0 }
