package redis

import (
	"context"

	"klatch/internal/keyspace"
)

// redisVersion is the Redis version that the server reports. Clients use it to decide which commands to send.
const redisVersion = "7.2.4"

// connectionCommands indexes the connection-level commands by lowercase name.
var connectionCommands map[string]*connectionCommand

func init() { // init avoids an initialization cycle
	connectionCommands = map[string]*connectionCommand{}
	for _, command := range []connectionCommand{
		{name: "hello", arity: -1, run: hello, public: true},
		{name: "auth", arity: -2, run: auth, public: true},
		{name: "quit", arity: -1, run: quit, public: true},
		{name: "reset", arity: 1, run: reset, public: true},
		{name: "select", arity: 2, run: selectDatabase},
		{name: "client", arity: -2, run: client, subcommands: map[string]int{
			"id": 2, "getname": 2, "setname": 3, "setinfo": 4, "info": 2, "list": -2,
			"no-evict": 3, "no-touch": 3, "tracking": -3, "caching": 3, "getredir": 2, "trackinginfo": 2,
		}},
		{name: "multi", arity: 1, run: multi},
		{name: "exec", arity: 1, run: exec},
		{name: "discard", arity: 1, run: discard},
		{name: "watch", arity: -2, run: watch},
		{name: "unwatch", arity: 1, run: unwatch},
		{name: "scan", arity: -2, limited: true, run: scan},
		{name: "keys", arity: 2, limited: true, run: keys},
		{name: "dbsize", arity: 1, limited: true, run: dbsize},
		{name: "randomkey", arity: 1, limited: true, run: randomkey},
		{name: "flushdb", arity: -1, limited: true, run: flush(func(c *connection) (first, last int) {
			return c.database, c.database
		})},
		{name: "flushall", arity: -1, limited: true, run: flush(func(*connection) (first, last int) {
			return 0, keyspace.MaxDatabases - 1
		})},
		{name: "info", arity: -1, run: info},
		{name: "config", arity: -2, run: config, subcommands: map[string]int{"get": -3, "set": -4, "resetstat": 2}},
		{name: "command", arity: -1, run: commandCommand, subcommands: map[string]int{"count": 2, "info": -2}},
		{name: "slowlog", arity: -2, run: slowlogCommand, subcommands: map[string]int{"get": -2, "len": 2, "reset": 2}},
		{name: "monitor", arity: 1, run: monitor},
		{name: "wait", arity: 3, run: wait},
		{name: "role", arity: 1, run: role},
		{name: "readonly", arity: 1, run: refuseMode("ERR This instance has cluster support disabled")},
		{name: "readwrite", arity: 1, run: refuseMode("ERR This instance has cluster support disabled")},
		{name: "cluster", arity: -2, run: refuseMode("ERR This instance has cluster support disabled")},
	} {
		connectionCommands[command.name] = &command
	}
}

func hello(c *connection, ctx context.Context, args [][]byte) error {
	resp3 := c.out.resp3
	if len(args) > 0 {
		version, err := integer(args[0])
		if err != nil {
			return errorReply("ERR Protocol version is not an integer or out of range")
		}
		if version != 2 && version != 3 {
			return errorReply("NOPROTO unsupported protocol version")
		}
		resp3, args = version == 3, args[1:]
	}
	name := c.info.Load().name
	for len(args) > 0 {
		switch {
		case is(args[0], "auth") && len(args) > 2:
			if err := c.login(ctx, string(args[1]), string(args[2])); err != nil {
				return err
			}
			args = args[3:]
		case is(args[0], "setname") && len(args) > 1:
			name, args = string(args[1]), args[2:]
		default:
			return errorReply("ERR Syntax error in HELLO option '" + printable(string(args[0])) + "'")
		}
	}
	if c.values == nil {
		return errorReply("NOAUTH HELLO must be called with the client already authenticated, " +
			"otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client " +
			"and select the RESP protocol version at the same time")
	}
	c.out.resp3 = resp3
	c.change(func(i *clientInfo) { i.resp3, i.name = resp3, name })
	c.out.mapping(7)
	for _, pair := range [][2]string{{"server", "redis"}, {"version", redisVersion}} {
		c.out.text(pair[0])
		c.out.text(pair[1])
	}
	c.out.text("proto")
	c.out.integer(map[bool]int64{false: 2, true: 3}[resp3])
	c.out.text("id")
	c.out.integer(c.id)
	for _, pair := range [][2]string{{"mode", "standalone"}, {"role", "master"}} {
		c.out.text(pair[0])
		c.out.text(pair[1])
	}
	c.out.text("modules")
	c.out.array(0)
	return nil
}

func auth(c *connection, ctx context.Context, args [][]byte) error {
	name, password := "default", args[0]
	switch len(args) {
	case 1:
	case 2:
		name, password = string(args[0]), args[1]
	default:
		return errSyntax
	}
	if err := c.login(ctx, name, string(password)); err != nil {
		return err
	}
	c.out.ok()
	return nil
}

func (c *connection) login(ctx context.Context, name, password string) error {
	grant := c.server.Login(ctx, c.net.RemoteAddr().String(), name, password)
	if grant == nil {
		return errWrongPass
	}
	values := grant()
	if values == nil {
		return errWrongPass
	}
	c.values, c.grant, c.reader.known = values, grant, true
	c.change(func(i *clientInfo) { i.space = values.Space() })
	return nil
}

func quit(c *connection, _ context.Context, _ [][]byte) error {
	c.closing = true
	c.out.ok()
	return nil
}

// reset restores the connection to its initial state.
func reset(c *connection, _ context.Context, _ [][]byte) error {
	c.endTracking()
	c.multi, c.watched, c.database, c.out.resp3 = nil, nil, 0, false
	c.values, c.grant, c.reader.known = c.server.Values, nil, c.server.Values != nil
	c.info.Store(&clientInfo{space: c.values.Space()})
	c.out.status("RESET")
	return nil
}

func selectDatabase(c *connection, _ context.Context, args [][]byte) error {
	n, err := databaseNumber(args[0])
	if err != nil {
		return err
	}
	c.database = n
	c.change(func(i *clientInfo) { i.database = n })
	c.out.ok()
	return nil
}

func databaseNumber(text []byte) (int, error) {
	n, err := integer(text)
	if err != nil {
		return 0, err
	}
	if n != int64(int32(n)) {
		return 0, errorReply("ERR value is out of range, value must between -2147483648 and 2147483647")
	}
	if n < 0 || n >= keyspace.MaxDatabases {
		return 0, errorReply("ERR DB index is out of range")
	}
	return int(n), nil
}
