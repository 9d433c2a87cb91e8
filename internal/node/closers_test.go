package node

import (
	"errors"
	"testing"
)

func TestClosersRunOnceInReverseOrder(t *testing.T) {
	var stack closers
	order, failure := "", errors.New("failure")
	stack.pushFunc(func() { order += "a" })
	stack.pushCloser(func() error { order += "b"; return failure })
	stack.pushFunc(func() { order += "c" })
	if err := stack.close(t.Context()); !errors.Is(err, failure) {
		t.Errorf("close() = %v, want %v", err, failure)
	}
	if err := stack.close(t.Context()); err != nil {
		t.Errorf("second close() = %v, want nil", err)
	}
	if want := "cba"; order != want {
		t.Errorf("order = %q, want %q", order, want)
	}
}
