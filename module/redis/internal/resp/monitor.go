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
	all   map[chan string]string // maps each client to its space; it sees only its own tenant's commands
}

// publish sends a command to the monitoring clients, dropping it for those that have fallen behind.
func (m *monitors) publish(c *connection, r request) {
	if m.count.Load() == 0 {
		return
	}
	now := time.Now()
	line := fmt.Sprintf("+%d.%06d [%d %s] %q\r\n",
		now.Unix(), now.Nanosecond()/1000, c.database, c.net.RemoteAddr(), strings.Join(r.words(), " "))
	m.mu.Lock()
	defer m.mu.Unlock()
	for watching, space := range m.all {
		if space != c.values.Space() {
			continue
		}
		select {
		case watching <- line:
		default:
		}
	}
}

func (m *monitors) add(lines chan string, space string) (remove func()) {
	m.count.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all[lines] = space
	return func() {
		m.count.Add(-1)
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.all, lines)
	}
}

// monitor streams the commands that this node receives for the client's tenant, until the client sends more input.
func monitor(c *call) {
	c.usage.flush() // time spent monitoring does not count as latency
	c.flush()       // trim discards the reply buffer
	c.trim()        // an earlier command may have been large
	c.watchStall()
	lines := make(chan string, 1000)
	defer c.server.monitors.add(lines, c.values.Space())()
	c.out.ok()
	ended := make(chan struct{})
	go func() { // exits when the connection closes or the client sends input
		defer close(ended)
		_ = c.reader.fill(1)
	}()
	for {
		_ = c.net.SetWriteDeadline(time.Now().Add(writeTimeout))
		c.closing = !c.allowed()
		if !c.closing {
			c.flush()
		}
		if c.closing {
			c.net.Close()
			<-ended
			return
		}
		select {
		case line := <-lines:
			c.out.buf = append(c.out.buf, line...)
		case <-ended:
			return
		}
	}
}
