// Package testutil holds the helpers that tests of several packages and modules share.
// The shipped programs must not import it.
package testutil

import (
	"context"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// Timeout limits how long a test waits for something that must happen. It only turns a
// hang into a failure, so it is far longer than a loaded machine needs.
const Timeout = time.Minute

// Eventually polls check until it returns nil. After Timeout it fails the test with the
// last error. Use it to wait for a state, not to retry an operation that should succeed.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	// The context of t is already canceled when cleanup functions run.
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if err := supervisor.Poll(ctx, func(context.Context) error { return check() }); err != nil {
		t.Fatal(err)
	}
}

// Receive returns the next value of a channel, or the zero value once it is closed. After Timeout it fails the test
// with a message that ends in expected, such as "the server to close".
func Receive[T any](t testing.TB, c <-chan T, expected string) T {
	t.Helper()
	var value T
	select {
	case value = <-c:
	case <-time.After(Timeout):
		t.Fatalf("waited %v for %s", Timeout, expected)
	}
	return value
}

// Await runs a function that may block, and fails the test like Receive if it does not return. The function runs in
// another goroutine, which the failed test leaves behind, so it must not call t.Fatal.
func Await(t testing.TB, block func(), expected string) {
	t.Helper()
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		block()
	}()
	Receive(t, returned, expected)
}

// DefaultSeed is the default of a test's -seed flag. It is fixed, so that a rare fault does not fail an unrelated
// change.
const DefaultSeed = 1

// Seed returns the value of a test's -seed flag, or a fresh seed if that is 0, and logs the result.
func Seed(t testing.TB, flagValue uint64) uint64 {
	t.Helper()
	seed := flagValue
	if seed == 0 {
		seed = 1 + uint64(rand.Uint32())
	}
	t.Logf("repeat with -seed %d", seed)
	return seed
}

// FaultsEnv is the variable that makes a missing prerequisite a failure.
const FaultsEnv = "LOOKUPD_FAULTS"

// SkipMissing skips a test whose prerequisite, such as root or Docker, is missing.
// With LOOKUPD_FAULTS=require, which CI sets, it fails the test instead.
func SkipMissing(t testing.TB, prerequisite string) {
	t.Helper()
	if os.Getenv(FaultsEnv) == "require" {
		t.Fatalf("missing prerequisite: %s", prerequisite)
	}
	t.Skipf("missing prerequisite: %s", prerequisite)
}
