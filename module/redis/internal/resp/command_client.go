package resp

import (
	"fmt"
	"strings"
	"time"

	"klatch/module/redis/internal/keyspace/pubsub"
)

// clientInfo holds the connection attributes shown by CLIENT LIST. It is updated copy-on-write.
type clientInfo struct {
	space                  string // the tenant's key prefix; empty until the client authenticates
	name, library, release string
	database               int
	protocol               int64 // RESP version
	subscriptions          [pubsub.Kinds]int
}

// describe returns the connection's line in CLIENT LIST.
func (c *connection) describe() string {
	i, flags := c.info.Load(), "N"
	if i.subscriptions != [pubsub.Kinds]int{} {
		flags = "P"
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=0 name=%s age=%d idle=0 flags=%s db=%d "+
		"sub=%d psub=%d ssub=%d multi=-1 qbuf=0 user=default resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.net.RemoteAddr(), c.net.LocalAddr(), i.name, int(time.Since(c.began).Seconds()), flags, i.database,
		i.subscriptions[pubsub.Channel], i.subscriptions[pubsub.Pattern], i.subscriptions[pubsub.Shard],
		i.protocol, i.library, i.release)
}

// change applies set to a copy of the connection's clientInfo and publishes the result.
func (c *connection) change(set func(*clientInfo)) {
	next := *c.info.Load()
	set(&next)
	c.info.Store(&next)
}

func client(c *call) {
	c.use(asServer)
	info := c.info.Load()
	switch c.subcommand() {
	case "id":
		c.out.integer(c.id)
	case "getname":
		if info.name == "" {
			c.out.null()
		} else {
			c.out.text(info.name)
		}
	case "setname":
		c.setName(c.args[1])
	case "setinfo":
		c.setLibrary(c.args[1], string(c.args[2]))
	case "info":
		c.out.verbatim(c.describe())
	case "list":
		var text strings.Builder
		for _, other := range c.server.clients() {
			// Tenants see only their own clients.
			if other.info.Load().space == c.values.Space() && c.out.reserve(text.Len()) == nil {
				text.WriteString(other.describe())
			}
		}
		c.out.verbatim(text.String())
	case "tracking":
		c.setTracking(c.args[1], c.args[2:])
	case "caching":
		c.setCaching(c.args[1])
	case "no-evict", "no-touch":
		c.out.ok()
	}
}

// isWord reports whether text is printable and contains no spaces, as CLIENT LIST requires of the values that it shows.
func isWord(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

// maxClientName limits the size of a client's name, library name and library version, in bytes.
const maxClientName = 1 << 10

const errLongName errorReply = "ERR Client names and library names cannot be longer than 1024 bytes."

// clientName parses a client's name. The result is meaningless if the call has failed.
func (c *call) clientName(text []byte) string {
	if len(text) > maxClientName {
		c.fail(errLongName)
		return ""
	}
	if !isWord(string(text)) {
		c.failf("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	return string(text)
}

func (c *call) setName(text []byte) {
	if name := c.clientName(text); c.err == nil {
		c.change(func(i *clientInfo) { i.name = name })
		c.out.ok()
	}
}

func (c *call) setLibrary(what []byte, text string) {
	switch {
	case len(text) > maxClientName:
		c.fail(errLongName)
	case !isWord(text):
		c.failf("ERR %s cannot contain spaces, newlines or special characters.", lower(what))
	case is(what, "lib-name"):
		c.change(func(i *clientInfo) { i.library = text })
	case is(what, "lib-ver"):
		c.change(func(i *clientInfo) { i.release = text })
	default:
		c.failf("ERR Unrecognized option '%s'", what)
	}
	c.out.ok()
}
