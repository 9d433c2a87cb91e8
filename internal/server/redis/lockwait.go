package redis

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"klatch/internal/keyspace"
)

// lockPatience is how long the refusal of a lock is held back. Clients ask for a lock again and again: phpredis 5.3.7 every 2 ms, redis-py
// every 100 ms. If the lock becomes free in the meantime, the client gets it at once.
const lockPatience = 15 * time.Millisecond

// awaitLock repeats a refused SET with NX whenever its key changes. It ends when the client has the lock, after lockPatience, or when
// the client sends more: then other requests use the connection too and must not wait. begin is where the answer begins in c.out.
func (c *connection) awaitLock(ctx context.Context, r request, refused *keyspace.Value, begin int) {
	r.args = copyAll(r.args) // the buffer of the connection may move
	var changed atomic.Bool
	defer c.values.Watch(c.database, r.args[0], func() {
		changed.Store(true)
		_ = c.net.SetReadDeadline(time.Now()) // ends fill
	})()
	defer c.net.SetReadDeadline(time.Time{})
	for end := time.Now().Add(lockPatience); refused != nil && time.Now().Before(end); {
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
		c.out.buf = c.out.buf[:begin]
		refused = c.write(ctx, time.Now(), []request{r})
	}
}
