package resp

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/module/redis/internal/keyspace"
)

const (
	// slow is the slow log's latency threshold.
	slow = 10 * time.Millisecond
	// maxSlow is the slow log's capacity.
	maxSlow = 128
)

// slowCommand is a SLOWLOG entry.
type slowCommand struct {
	id     int64
	at     time.Time
	took   time.Duration
	words  []string
	client string
	space  string // tenants see only their own commands
}

// slowlog holds the most recent slow commands.
type slowlog struct {
	mu      sync.Mutex // guards the fields below
	lastID  int64
	entries []slowCommand // newest first
}

// add records a pipeline that started at began, if it was slow. The entry shows its first command.
func (l *slowlog) add(began time.Time, c *connection, r request) {
	took := time.Since(began)
	if took < slow {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	entry := slowCommand{l.lastID, began, took, r.words(), c.net.RemoteAddr().String(), c.values.Space()}
	l.entries = slices.Insert(l.entries[:min(len(l.entries), maxSlow-1)], 0, entry)
}

// words returns the command name and its first argument, which is almost always a key. Keys may contain session
// secrets, so they are redacted to a prefix and a hash. Values are omitted.
func (r request) words() []string {
	words := []string{r.name}
	if len(r.args) > 0 && !r.runsScript() && r.name != "script" {
		words = append(words, keyspace.Hidden(r.args[0]))
	}
	if more := len(r.args) - 1; more > 0 {
		words = append(words, fmt.Sprintf("(%d more arguments)", more))
	}
	return words
}

func slowlogCommand(c *call) {
	l := &c.server.slowlog
	l.mu.Lock()
	defer l.mu.Unlock()
	own := func(e slowCommand) bool { return e.space == c.values.Space() }
	var entries []any
	for _, e := range l.entries {
		if own(e) {
			entries = append(entries, []any{e.id, e.at.Unix(), e.took.Microseconds(), e.words, e.client, ""})
		}
	}
	switch c.subcommand() {
	case "len":
		c.out.count(len(entries))
	case "reset":
		l.entries = slices.DeleteFunc(l.entries, own)
		c.out.ok()
	case "get":
		most := int64(10)
		if len(c.args) > 2 {
			c.fail(c.errSubcommand())
		} else if len(c.args) == 2 {
			most = c.integer(c.args[1])
		}
		if most >= 0 && most < int64(len(entries)) {
			entries = entries[:most]
		}
		c.out.list(entries...)
	}
}
