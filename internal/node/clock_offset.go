//go:build clockoffset

package node

import (
	"os"
	"sync"
	"time"
)

// now returns the current time shifted by TEST_CLOCK_OFFSET, such as 5s or -5s, to simulate clock skew in tests.
// Release builds never set this build tag.
func now() time.Time { return time.Now().Add(clockOffset()) }

var clockOffset = sync.OnceValue(func() time.Duration {
	offset, err := time.ParseDuration(os.Getenv("TEST_CLOCK_OFFSET"))
	if err != nil {
		panic("TEST_CLOCK_OFFSET: " + err.Error())
	}
	return offset
})
