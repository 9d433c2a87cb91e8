package resp

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"klatch/module/redis/internal/keyspace"
)

// lockRetryWindow is how long the reply to a failed lock attempt is delayed. Clients poll for locks (phpredis 5.3.7
// every 2 ms, redis-py every 100 ms); a lock released during the delay is granted immediately.
const lockRetryWindow = 15 * time.Millisecond

const (
	// maxLockAge is the age after which a lock is too unlikely to be released within lockRetryWindow.
	maxLockAge = time.Second
	// maxTokenBytes is the length of the longest lock token.
	maxTokenBytes = 256
)

// contendsFor reports whether a SET NX with the value offered, which failed because of held, is worth retrying. Caches
// use the same command to add a value, and must not wait. A lock differs in that each client offers its own token.
func contendsFor(held *keyspace.Value, offered []byte, now time.Time) bool {
	return held != nil && held.Lock && held.Type == keyspace.StringValue && now.Sub(held.Version.Time()) < maxLockAge &&
		isToken(held.Members[0]) && isToken(offered) && !bytes.Equal(held.Members[0], offered)
}

// isToken reports whether a value looks like an identifier, as opposed to a number, prose or a serialized object.
func isToken(value []byte) bool {
	return len(value) <= maxTokenBytes && len(bytes.Trim(value, "-.0123456789")) > 0 &&
		!bytes.ContainsFunc(value, func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`"{[;`, c) })
}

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
