package redis

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// clientInfo holds the connection attributes shown by CLIENT LIST. It is updated copy-on-write.
type clientInfo struct {
	space                  string // the tenant's key prefix; empty until the client authenticates
	name, library, release string
	database               int
	resp3, tracking        bool
}

func portOf(c net.Conn) string {
	_, port, _ := net.SplitHostPort(c.LocalAddr().String())
	return port
}

// describe returns the connection's line in CLIENT LIST.
func (c *connection) describe() string {
	i := c.info.Load()
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=0 name=%s age=%d idle=0 flags=%s db=%d "+
		"sub=0 psub=0 ssub=0 multi=-1 qbuf=0 user=default resp=%d lib-name=%s lib-ver=%s",
		c.id, c.net.RemoteAddr(), c.net.LocalAddr(), i.name, int(time.Since(c.began).Seconds()),
		map[bool]string{true: "t", false: "N"}[i.tracking], i.database,
		map[bool]int{true: 3, false: 2}[i.resp3], i.library, i.release)
}

// change applies set to a copy of the connection's clientInfo and publishes the result.
func (c *connection) change(set func(*clientInfo)) {
	next := *c.info.Load()
	set(&next)
	c.info.Store(&next)
}

func client(c *connection, _ context.Context, args [][]byte) error {
	what, args := args[0], args[1:]
	switch {
	case is(what, "id") && len(args) == 0:
		c.out.integer(c.id)
	case is(what, "getname") && len(args) == 0:
		if name := c.info.Load().name; name == "" {
			c.out.null()
		} else {
			c.out.text(name)
		}
	case is(what, "setname") && len(args) == 1:
		return c.setName(string(args[0]))
	case is(what, "setinfo") && len(args) == 2:
		return c.setLibrary(args[0], string(args[1]))
	case is(what, "info") && len(args) == 0:
		c.out.verbatim(c.describe() + "\n")
	case is(what, "list"):
		var text strings.Builder
		for _, other := range c.server.clients() {
			if other.info.Load().space == c.values.Space() { // tenants see only their own clients
				text.WriteString(other.describe() + "\n")
			}
		}
		c.out.verbatim(text.String())
	case is(what, "no-evict") && len(args) == 1, is(what, "no-touch") && len(args) == 1:
		c.out.ok()
	case is(what, "tracking") && len(args) > 0:
		return c.setTracking(args)
	case is(what, "caching") && len(args) == 1:
		c.out.ok()
	case is(what, "getredir") && len(args) == 0:
		c.out.integer(map[bool]int64{true: 0, false: -1}[c.info.Load().tracking])
	case is(what, "trackinginfo") && len(args) == 0:
		c.out.mapping(3)
		c.out.text("flags")
		c.out.texts([]string{map[bool]string{true: "on", false: "off"}[c.info.Load().tracking]})
		c.out.text("redirect")
		c.out.integer(map[bool]int64{true: 0, false: -1}[c.info.Load().tracking])
		c.out.text("prefixes")
		c.out.array(0)
	default:
		return errSubcommand("CLIENT", what)
	}
	return nil
}

// setName implements CLIENT SETNAME. The name appears in CLIENT LIST, so it must be printable and contain no spaces.
func (c *connection) setName(name string) error {
	if slices.ContainsFunc([]byte(name), func(b byte) bool { return b <= ' ' || b > '~' }) {
		return errorReply("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	c.change(func(i *clientInfo) { i.name = name })
	c.out.ok()
	return nil
}

func (c *connection) setLibrary(what []byte, text string) error {
	if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errorReply(printable(string(lower(what)) + " cannot contain spaces, newlines or special characters."))
	}
	switch {
	case is(what, "lib-name"):
		c.change(func(i *clientInfo) { i.library = text })
	case is(what, "lib-ver"):
		c.change(func(i *clientInfo) { i.release = text })
	default:
		return errorReply(printable("ERR Unrecognized option '" + string(what) + "'"))
	}
	c.out.ok()
	return nil
}
