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
	// slow is how long a command takes that the slow log keeps.
	slow = 10 * time.Millisecond
	// maxSlow is how many commands the slow log keeps.
	maxSlow = 128
)

// slowCommand is an entry of SLOWLOG.
type slowCommand struct {
	id     int64
	at     time.Time
	took   time.Duration
	words  []string
	client string
	space  string // a client sees only the commands of its tenant
}

// slowlog has the last slow commands.
type slowlog struct {
	mu      sync.Mutex // guards the fields below
	lastID  int64
	entries []slowCommand // the newest first
}

// add notes a pipeline that has begun at this time, under its first command.
func (l *slowlog) add(began time.Time, c *connection, r request) {
	took := time.Since(began)
	if took < slow {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	l.entries = append([]slowCommand{{l.lastID, began, took, r.words(), c.net.RemoteAddr().String(), c.values.Space()}}, l.entries[:min(len(l.entries), maxSlow-1)]...)
}

// words returns the name of the command and its first argument, which is nearly always a key. A key may hold the secret of a session, so
// it appears as its prefix and a hash. Values do not appear.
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
