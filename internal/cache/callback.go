package cache

import (
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"

	"go.uber.org/zap"
)

var (
	errPanic  = errors.New("cache callback panicked")
	errGoexit = errors.New("cache callback called runtime.Goexit")
)

// crashed reports whether err stands for a callback that did not return.
func crashed(err error) bool { return errors.Is(err, errPanic) || errors.Is(err, errGoexit) }

// report counts and logs the failures of a callback, one for each key. The hub limits the rate of each message, so a
// panic has its own. Keys are not logged, because they may be secrets.
func (c *core) report(callback string, errs []error) {
	if len(errs) == 0 {
		return
	}
	c.stats.loadErrors.Add(uint64(len(errs)))
	fields := []zap.Field{zap.Int("keys", len(errs)), zap.Error(errs[0])}
	if errors.Is(errs[0], errPanic) {
		c.hub.logger.Error(fmt.Sprintf("cache %s: %s panicked", c.name, callback), fields...)
	} else {
		c.hub.logger.Warn(fmt.Sprintf("cache %s: %s failed", c.name, callback), fields...)
	}
}

// guard converts a panic in application code into an error. The call runs on behalf of many readers, so no single one
// could recover it.
func guard(call func() error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%w: %v\n%s", errPanic, printable(reason), debug.Stack())
		}
	}()
	if err = call(); err != nil {
		// The error's methods are application code too. Those of a nil pointer must panic here, and not later.
		_, _ = err.Error(), crashed(err)
	}
	return err
}

// printable returns what to pass to package fmt for a value of the application. That is only its type if fmt would
// otherwise follow its references; see size.go.
func printable(value any) any {
	switch value.(type) {
	case nil, error, fmt.Stringer:
		return value
	}
	if t := reflect.TypeOf(value); !selfContained(t) {
		return t
	}
	return value
}

// isolate is like guard, but runs call in a new goroutine, and so also survives runtime.Goexit.
func isolate(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() {
		err := errGoexit
		defer func() { done <- err }()
		err = guard(call)
	}()
	return done
}
