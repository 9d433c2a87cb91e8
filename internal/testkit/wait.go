package testkit

import (
	"errors"
	"testing"
	"time"
)

// Eventually polls check until it returns nil. After timeout, it fails the test with the last error. In a synctest
// bubble, it runs on virtual time.
func Eventually(t testing.TB, timeout time.Duration, check func() error) {
	t.Helper()
	const minPause, maxPause = 2 * time.Millisecond, 20 * time.Millisecond
	start := time.Now()
	for err := check(); err != nil; err = check() {
		elapsed := time.Since(start)
		if elapsed > timeout {
			t.Fatalf("timed out after %v: %v", timeout, err)
		}
		time.Sleep(min(max(elapsed/10, minPause), maxPause))
	}
}

// WaitFor is like [Eventually] for a boolean condition, which want describes.
func WaitFor(t testing.TB, timeout time.Duration, want string, condition func() bool) {
	t.Helper()
	unmet := errors.New("want " + want)
	Eventually(t, timeout, func() error {
		if !condition() {
			return unmet
		}
		return nil
	})
}
