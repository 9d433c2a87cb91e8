package resp

import "klatch/module/redis/internal/keyspace"

// redisVersion is the Redis version that the server reports. Clients use it to decide which commands to send.
const (
	redisVersion       = "7.2.4"
	redisVersionNumber = 0x07_02_04
)

// connectionCommands are the commands that run outside any unit of work.
var connectionCommands = []command{
	{"hello", -1, hello, control | public},
	{"auth", -2, auth, control | public},
	{"quit", -1, quit, control | public | immediate},
	{"reset", 1, reset, control | public | immediate},
	{"select", 2, selectDatabase, control},
	{"client", -2, client, control | container},
	{"multi", 1, multi, control | immediate},
	{"exec", 1, exec, control | immediate},
	{"discard", 1, discard, control | immediate},
	{"watch", -2, watch, control | immediate},
	{"unwatch", 1, unwatch, control},
	{"scan", -2, scan, lists},
	{"keys", 2, keys, lists},
	{"dbsize", 1, dbsize, lists},
	{"randomkey", 1, randomkey, lists},
	{"flushdb", -1, flush, standalone},
	{"flushall", -1, flush, standalone},
	{"info", -1, info, control},
	{"config", -2, config, control | container},
	{"command", -1, commandCommand, control | container},
	{"wait", 3, wait, control},
	{"role", 1, role, control},
	{"sentinel", -2, sentinel, control | public | container},
	{"readonly", 1, noCluster, control},
	{"readwrite", 1, noCluster, control},
	{"cluster", -2, noCluster, control},
}

func hello(c *call) {
	version := c.info.Load().protocol
	name := c.info.Load().name
	args := c.args
	if len(args) > 0 {
		var ok bool
		if version, ok = integer(args[0]); !ok {
			c.failf("ERR Protocol version is not an integer or out of range")
		} else if version != 2 && version != 3 {
			c.failf("NOPROTO unsupported protocol version")
		}
		args = args[1:]
	}
	for len(args) > 0 && c.err == nil {
		switch {
		case is(args[0], "auth") && len(args) > 2:
			c.login(string(args[1]), args[2])
			args = args[3:]
		case is(args[0], "setname") && len(args) > 1:
			name = c.clientName(args[1])
			args = args[2:]
		default:
			c.failf("ERR Syntax error in HELLO option '%s'", printable(string(args[0])))
		}
	}
	if c.values == nil {
		c.failf("NOAUTH HELLO must be called with the client already authenticated, " +
			"otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client " +
			"and select the RESP protocol version at the same time")
	}
	if c.err != nil {
		return
	}
	c.out.resp3 = version == 3
	c.change(func(i *clientInfo) { i.protocol, i.name = version, name })
	c.out.dictionary("server", "redis", "version", redisVersion, "proto", version, "id", c.id,
		"mode", "standalone", "role", "master", "modules", []any{})
}

// logsIn reports whether r is AUTH, or HELLO with that option.
func (r request) logsIn() bool {
	for i := 1; r.name == "hello" && i < len(r.args); i += 2 { // the other option, SETNAME, has one argument
		if is(r.args[i], "auth") {
			return true
		}
	}
	return r.name == "auth"
}

func auth(c *call) {
	switch len(c.args) {
	case 1:
		c.login("default", c.args[0])
	case 2:
		c.login(string(c.args[0]), c.args[1])
	default:
		c.fail(errSyntax)
	}
	c.out.ok()
}

func (c *call) login(name string, password []byte) {
	if grant := c.server.Login(c.net.RemoteAddr().String(), name, string(password)); grant != nil {
		if values := grant(); values != nil {
			if values.Space() != c.values.Space() {
				c.endPushes()
				c.change(func(i *clientInfo) { clear(i.subscriptions[:]) })
			}
			c.values = values
			c.grant = grant
			c.reader.known = true
			c.change(func(i *clientInfo) { i.space = values.Space() })
			c.server.unauthenticated.Remove(c.net)
			return
		}
	}
	c.fail(errWrongPass)
}

func quit(c *call) {
	c.closing = true
	c.mailbox.discard(true)
	c.out.ok()
}

func reset(c *call) {
	c.initialize()
	c.out.status("RESET")
}

// initialize puts the connection into the state of a new client.
func (c *connection) initialize() {
	c.endPushes()
	c.multi = nil
	c.watched = nil
	c.database = 0
	c.out.resp3 = false
	c.values = c.server.Values
	c.grant = nil
	c.reader.known = c.server.Values != nil
	c.info.Store(&clientInfo{space: c.values.Space(), protocol: 2})
}

func selectDatabase(c *call) {
	if n := c.databaseNumber(c.args[0]); c.err == nil {
		c.database = n
		c.change(func(i *clientInfo) { i.database = n })
		c.out.ok()
	}
}

// databaseNumber parses a database number. The result is meaningless if the call has failed.
func (c *call) databaseNumber(text []byte) int {
	n := c.integer(text)
	if n != int64(int32(n)) {
		c.failf("ERR value is out of range, value must between -2147483648 and 2147483647")
	}
	if n < 0 || n >= keyspace.MaxDatabases {
		c.failf("ERR DB index is out of range")
	}
	return int(n)
}
