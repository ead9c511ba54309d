// Package must ends a test when a step fails, or when a condition does not hold in time.
// It imports only the standard library, so the tests of every package can use it.
package must

import (
	"errors"
	"testing"
	"time"
)

// NoError ends the test if any of errs is not nil.
func NoError(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// Value returns a function that returns v, or ends the test if err is not nil.
// The test comes in a second call because Go passes two results on only if they are the only arguments:
//
//	data := must.Value(os.ReadFile(name))(t)
func Value[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		NoError(t, err)
		return v
	}
}

// Eventually calls cond every 10 ms until it returns true, and ends the test if that takes longer than limit.
// what describes the condition, for the failure message.
func Eventually(t testing.TB, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	if !poll(limit, 10*time.Millisecond, cond) {
		t.Fatalf("timed out after %s: %s", limit, what)
	}
}

// Retry calls try at the given interval until it returns nil, and ends the test with the last error
// if that takes longer than limit. what describes the condition, for the failure message.
func Retry(t testing.TB, limit, interval time.Duration, what string, try func() error) {
	t.Helper()
	var err error
	if !poll(limit, interval, func() bool { err = try(); return err == nil }) {
		t.Fatalf("timed out after %s: %s: %v", limit, what, err)
	}
}

// poll reports whether cond returned true in time. It calls cond at least once, and never interrupts it.
func poll(limit, interval time.Duration, cond func() bool) bool {
	deadline := time.Now().Add(limit)
	for !cond() {
		if !time.Now().Before(deadline) {
			return false
		}
		<-time.After(interval)
	}
	return true
}
