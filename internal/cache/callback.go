package cache

import (
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"

	"go.uber.org/zap"
)

// maxReporting limits the goroutines that call OnError. Each reports the keys of one load or one peer request.
const maxReporting = 1024

var (
	errPanic     = errors.New("cache callback panicked")
	errGoexit    = errors.New("cache callback called runtime.Goexit")
	errReporting = fmt.Errorf("skipped, because %d earlier calls have not returned", maxReporting)
)

// crashed reports whether err stands for a callback that did not return.
func crashed(err error) bool { return errors.Is(err, errPanic) || errors.Is(err, errGoexit) }

// report counts and logs the failures of a callback, one for each key, and passes them to OnError. It does not block.
func (c *Cache[K, V]) report(callback string, keys []K, errs []error) {
	c.record(callback, errs)
	c.notify(keys, errs)
}

// record counts and logs failures.
func (c *Cache[K, V]) record(callback string, errs []error) {
	if len(errs) > 0 {
		c.stats.loadErrors.Add(uint64(len(errs)))
		c.log(callback, errs[0], zap.Int("keys", len(errs)))
	}
}

// notify calls OnError in the background, so that it holds up no load and can use the cache.
func (c *Cache[K, V]) notify(keys []K, errs []error) {
	if c.opts.OnError == nil || len(keys) == 0 {
		return
	}
	select {
	case c.reporting <- struct{}{}:
	default:
		c.log("OnError", errReporting)
		return
	}
	go func() {
		defer func() { <-c.reporting }()
		for i, key := range keys {
			err := <-isolate(func() error {
				c.opts.OnError(key, errs[i])
				return nil
			})
			if err != nil {
				c.log("OnError", err)
			}
		}
	}()
}

// log logs the failure of a callback. The hub limits the rate of each message, so a panic has its own. Keys are not
// logged, because they may be secrets.
func (c *Cache[K, V]) log(callback string, err error, fields ...zap.Field) {
	fields = append(fields, zap.Error(err))
	if errors.Is(err, errPanic) {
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
