package resp

import (
	"errors"
	"os"
	"sync/atomic"
	"time"

	"klatch/module/redis/internal/keyspace"
)

// lockRetryWindow is how long the reply to a failed attempt to lock a PHP session is delayed. phpredis polls for the
// lock; one that is released during the delay is granted immediately.
const lockRetryWindow = 15 * time.Millisecond

// awaitLock retries a failed SET NX whenever its key changes. It returns once the lock is acquired, after
// lockRetryWindow, or when more input arrives, which means that other requests share the connection and must not be
// blocked. begin is the reply's offset in c.out.
func (c *connection) awaitLock(r request, refused *keyspace.Value, begin int) {
	r.args = copyAll(r.args) // fill may move the read buffer
	var changed atomic.Bool
	defer c.values.Watch(c.database, r.args[0], func() {
		changed.Store(true)
		c.wake()
	})()
	defer c.net.SetReadDeadline(time.Time{})
	for end := time.Now().Add(lockRetryWindow); refused != nil && time.Now().Before(end); {
		wake := end
		if !refused.Expires.IsZero() && refused.Expires.Before(end) {
			wake = refused.Expires
		}
		_ = c.net.SetReadDeadline(wake)
		if !changed.Swap(false) {
			if err := c.reader.fill(1); !errors.Is(err, os.ErrDeadlineExceeded) {
				return
			}
		}
		c.out.truncate(begin)
		refused = c.write(time.Now(), []request{r})
	}
}
