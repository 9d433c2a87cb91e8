package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// monitors are the clients that watch all commands.
type monitors struct {
	count atomic.Int64           // so that a command costs nothing while no client watches
	mu    sync.Mutex             // guards all
	all   map[chan string]string // the space of each client, which sees only the commands of its tenant
}

// tell shows a command to the clients that watch. A client that reads too slowly misses some.
func (m *monitors) tell(c *connection, r request) {
	if m.count.Load() == 0 {
		return
	}
	now := time.Now()
	line := fmt.Sprintf("+%d.%06d [%d %s] %q\r\n", now.Unix(), now.Nanosecond()/1000, c.database, c.net.RemoteAddr(), strings.Join(r.words(), " "))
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

// monitor shows the client the commands that this node gets for its tenant, until the client sends something.
func monitor(c *connection, _ context.Context, _ [][]byte) error {
	c.usage.flush() // the time of watching is no latency
	lines := make(chan string, 1000)
	defer c.server.monitors.add(lines, c.values.Space())()
	c.out.ok()
	ended := make(chan struct{})
	go func() { // ends with the connection, or when the client sends something
		defer close(ended)
		_ = c.reader.fill(1)
	}()
	for {
		_ = c.net.SetWriteDeadline(time.Now().Add(writeTimeout))
		if c.closing = !c.allowed(); !c.closing {
			c.flush()
		}
		if c.closing {
			c.net.Close()
			<-ended
			return nil
		}
		select {
		case line := <-lines:
			c.out.buf = append(c.out.buf, line...)
		case <-ended:
			return nil
		}
	}
}
