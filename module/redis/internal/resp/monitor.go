package resp

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// monitors tracks the clients in MONITOR mode.
type monitors struct {
	count atomic.Int64           // fast path when no client is monitoring
	mu    sync.Mutex             // guards all
	all   map[*connection]string // maps each client to its space; it sees only its own tenant's commands
}

// publish sends a command to the monitoring clients.
func (m *monitors) publish(c *connection, r request) {
	if m.count.Load() == 0 {
		return
	}
	now := time.Now()
	line := fmt.Sprintf("%d.%06d [%d %s] %q",
		now.Unix(), now.Nanosecond()/1000, c.database, c.net.RemoteAddr(), strings.Join(r.words(), " "))
	m.mu.Lock()
	defer m.mu.Unlock()
	for watching, space := range m.all {
		if space == c.values.Space() {
			watching.push(len(line), func() { watching.out.status(line) })
		}
	}
}

func (m *monitors) remove(c *connection) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.all, c)
	m.count.Store(int64(len(m.all)))
}

// monitor streams the commands that this node receives for the client's tenant, until RESET.
func monitor(c *call) {
	m := &c.server.monitors
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all[c.connection] = c.values.Space()
	m.count.Store(int64(len(m.all)))
	c.out.ok()
}
