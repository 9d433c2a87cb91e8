// Package aging runs a cluster for sixty days of virtual time, and checks that nothing keeps growing.
//
// Three whole nodes serve three applications, whose users log in and out, and whose sessions last two weeks. A crawler
// would fill the store in two weeks. The nodes share a cache, locks and a counter, and one restarts every other day.
// No request may fail, and the stored bytes, the heap and the cost of each operation must level off.
//
// Gossiping for sixty days would take hours of CPU time. So the clocks jump by hours at a time, and the nodes run for a
// few seconds in between. A jump fires no timer, so sessions expire as if the nodes that wrote them had failed.
//
// As in package growth, a test that uses this package must not be parallel, or run with the race detector.
package aging

import (
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/store"
)

const days = 60

// roundsPerDay returns how often a day the nodes run, and the users save their sessions.
func roundsPerDay() int {
	if testing.Short() {
		return 2
	}
	return 8
}

// Database is an empty store with a clock that the test controls. It runs outside the synctest bubble of the nodes, so
// it may use files and sockets. To the nodes, its operations take no time.
type Database struct {
	Store store.Store
	// Advance makes all records older by d.
	Advance func(d time.Duration)
	// Size returns what the database really holds, including indexes and expired records. It is called once a day, and
	// is optional.
	Size func() (Size, error)
	// Background is set if a server in this process sweeps in real time. Allocations are counted per process, so a
	// sweep adds thousands to whichever operation it meets, and some operations have only twenty samples a period.
	Background bool
}

// Size is the size of a [Database]. Unknown fields are zero.
type Size struct {
	Entries int64 // keys or rows
	Bytes   int64
}

// Clock is a clock for a [Database], which stands still between calls of Advance. It is safe for concurrent use.
type Clock struct {
	start   time.Time
	elapsed atomic.Int64
}

// NewClock returns a clock that shows the present.
func NewClock() *Clock { return &Clock{start: time.Now()} }

// Now returns the clock's time.
func (c *Clock) Now() time.Time { return c.start.Add(time.Duration(c.elapsed.Load())) }

// Advance moves the clock forward.
func (c *Clock) Advance(d time.Duration) { c.elapsed.Add(int64(d)) }

// Run runs the sixty days on db, and logs a table of the measurements.
func Run(t *testing.T, db Database) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each measurement stops the world, which is cheap on one CPU
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	bridge := newBridge(db)
	defer bridge.close()
	synctest.Test(t, func(t *testing.T) {
		cluster := startCluster(t, bridge)
		meter := newMeter(t, bridge)
		traffic := newTraffic(cluster, meter)
		for day := range days {
			if day%2 == 0 {
				cluster.restartOne()
			}
			for range roundsPerDay() {
				cluster.skipToNextRound()
				traffic.runRound()
				meter.endRound()
			}
			meter.endDay()
		}
		meter.check()
	})
}
