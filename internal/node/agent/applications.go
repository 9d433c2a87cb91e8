package agent

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// MaxApplications is the most application servers that a node tracks. Further ones are served, but not listed.
	MaxApplications = 256
	// connectedFor is how long an application server stays listed after a call. Idle clients call every two seconds.
	connectedFor = 15 * time.Second
	// noteEvery limits the updates for one application server, so that most calls need only a read lock.
	noteEvery = time.Second
)

// Application is an application server that calls the HTTP API. Processes that share an address and a token count as
// one. A caller cannot choose the text of either field.
type Application struct {
	Address netip.Addr `json:"address"`
	Token   string     `json:"token"` // the token's name; empty if the node requires none
}

// Applications tracks the application servers of one node. The zero value is ready to use, and safe for concurrent use.
type Applications struct {
	mu       sync.RWMutex // guards the fields below
	lastCall map[Application]time.Time
	swept    time.Time
}

// Note records an authorized call from remote, which has the form IP:port.
func (a *Applications) Note(remote, token string) {
	from, err := netip.ParseAddrPort(remote)
	if err != nil {
		return // a call from within the process
	}
	caller := Application{from.Addr().Unmap(), token}
	a.mu.RLock()
	last := a.lastCall[caller]
	a.mu.RUnlock()
	if time.Since(last) < noteEvery {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lastCall == nil {
		a.lastCall = map[Application]time.Time{}
	}
	if time.Since(a.swept) >= noteEvery {
		a.sweep()
	}
	if _, known := a.lastCall[caller]; known || len(a.lastCall) < MaxApplications {
		a.lastCall[caller] = time.Now()
	}
}

// Connected returns the application servers that have called in the last 15 seconds, in no particular order.
func (a *Applications) Connected() []Application {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sweep()
	return slices.Collect(maps.Keys(a.lastCall))
}

// sweep forgets the application servers that have stopped calling. The caller holds the lock.
func (a *Applications) sweep() {
	a.swept = time.Now()
	maps.DeleteFunc(a.lastCall, func(_ Application, last time.Time) bool { return a.swept.Sub(last) > connectedFor })
}
