package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/keyspace"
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
	l.entries = append([]slowCommand{entry}, l.entries[:min(len(l.entries), maxSlow-1)]...)
}

// words returns the command name and its first argument, which is almost always a key. Keys may contain session
// secrets, so they are redacted to a prefix and a hash. Values are omitted.
func (r request) words() []string {
	words := []string{r.command.name}
	if len(r.args) > 0 && !strings.HasPrefix(r.command.name, "eval") && r.command.name != "script" {
		words = append(words, keyspace.Hidden(r.args[0]))
	}
	if more := len(r.args) - 1; more > 0 {
		words = append(words, fmt.Sprintf("(%d more arguments)", more))
	}
	return words
}

func slowlogCommand(c *connection, _ context.Context, args [][]byte) error {
	l := &c.server.slowlog
	l.mu.Lock()
	defer l.mu.Unlock()
	foreign := func(e slowCommand) bool { return e.space != c.values.Space() }
	mine := slices.DeleteFunc(slices.Clone(l.entries), foreign)
	switch {
	case is(args[0], "len") && len(args) == 1:
		c.out.integer(int64(len(mine)))
	case is(args[0], "reset") && len(args) == 1:
		l.entries = slices.DeleteFunc(l.entries, func(e slowCommand) bool { return !foreign(e) })
		c.out.ok()
	case is(args[0], "get") && len(args) < 3:
		most := int64(10)
		if len(args) == 2 {
			var err error
			if most, err = integer(args[1]); err != nil {
				return err
			}
			if most < 0 {
				most = maxSlow
			}
		}
		shown := mine[:min(int64(len(mine)), most)]
		c.out.array(len(shown))
		for _, e := range shown {
			c.out.array(6)
			c.out.integer(e.id)
			c.out.integer(e.at.Unix())
			c.out.integer(e.took.Microseconds())
			c.out.texts(e.words)
			c.out.text(e.client)
			c.out.text("")
		}
	default:
		return errSubcommand("SLOWLOG", args[0])
	}
	return nil
}
