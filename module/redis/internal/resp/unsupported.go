package resp

import (
	"regexp"

	"go.uber.org/zap"

	"klatch/internal/http/traffic"
)

// probes are the unsupported commands that clients and exporters send routinely, and whose failure they expect.
var probes = map[string]bool{
	"client|maint_notifications": true, "client|capa": true, "command|docs": true,
	"latency": true, "commandlog": true, "slowlog": true,
}

// omitted are the commands that klatch lacks although it has their data types. Their error says so, because "unknown
// command" would suggest a typo or an old server.
var omitted = []string{
	"setbit", "getbit", "bitcount", "bitpos", "bitop", "bitfield", "bitfield_ro", "lcs", "sort", "sort_ro",
	"hrandfield", "sintercard", "linsert", "lpos", "lmove", "rpoplpush", "lmpop",
	"zunion", "zinter", "zdiff", "zintercard", "zunionstore", "zdiffstore", "zrangestore",
	"zlexcount", "zrangebylex", "zrevrangebylex", "zremrangebylex", "zmpop", "zrandmember",
}

// commandName matches the names that are safe to log. A client that has lost its place in the protocol can send a key
// or a password as a command, and secrets rarely consist of a few letters.
var commandName = regexp.MustCompile(`^[a-z][a-z._-]{0,23}(\|[a-z._-]{1,24})?( in a (script|transaction))?$`)

// unsupported counts a command that klatch cannot execute, and logs the first call. Many client libraries turn the
// error reply into false, so this may be the only trace of the failure. name is in lowercase, and has the form
// "client|kill" for a subcommand, as in Redis's commandstats.
func (c *connection) unsupported(name string) {
	if probes[name] {
		return
	}
	if !commandName.MatchString(name) {
		name = traffic.Others
	}
	if name, first := c.server.Unsupported.Add(name); first {
		c.server.Logger.Warn("a client sent an unsupported Redis command; further calls are only counted",
			zap.String("command", name), zap.Stringer("from", c.net.RemoteAddr()))
	}
}

// noteUnknown calls unsupported if klatch lacks the command or subcommand of r. name is the command's lowercase name.
func (c *connection) noteUnknown(name []byte, r request) {
	const most = 64 // bytes; longer than any name that commandName matches
	switch {
	case r.command == nil:
		c.unsupported(string(name[:min(len(name), most)]))
	case r.has(container) && len(r.args) > 0:
		sub := r.subcommand()
		if _, known := subcommands[r.name][sub]; !known {
			c.unsupported(r.name + "|" + sub[:min(len(sub), most)])
		}
	}
}
