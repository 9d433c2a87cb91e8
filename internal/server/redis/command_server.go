package redis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"klatch/internal/keyspace"
)

// info implements INFO with the fields that clients inspect. Symfony, for one, will not write to a cache that may evict
// keys.
func info(c *connection, _ context.Context, args [][]byte) error {
	sections := []struct{ name, text string }{
		{"Server", fmt.Sprintf("redis_version:%s\r\nredis_mode:standalone\r\nserver_name:klatch\r\n"+
			"tcp_port:%s\r\nuptime_in_seconds:%d\r\n",
			redisVersion, portOf(c.net), int(time.Since(c.server.started).Seconds()))},
		{"Clients", fmt.Sprintf("connected_clients:%d\r\nmaxclients:%d\r\n", len(c.server.clients()), maxConnections)},
		{"Memory", "maxmemory:0\r\nmaxmemory_policy:noeviction\r\n"},
		{"Persistence", "loading:0\r\nasync_loading:0\r\n"},
		{"Replication", "role:master\r\nconnected_slaves:0\r\n"},
		{"Cluster", "cluster_enabled:0\r\n"},
		{"Keyspace", ""},
	}
	var text strings.Builder
	for _, s := range sections {
		wanted := func(name []byte) bool {
			return is(name, s.name) || is(name, "all") || is(name, "everything") || is(name, "default")
		}
		if len(args) == 0 || slices.ContainsFunc(args, wanted) {
			fmt.Fprintf(&text, "%s# %s\r\n%s", map[bool]string{true: "\r\n"}[text.Len() > 0], s.name, s.text)
		}
	}
	c.out.verbatim(text.String())
	return nil
}

// settings holds the Redis configuration parameters that clients query, with values that describe klatch.
var settings = map[string]string{
	"appendonly": "yes", "databases": "16", "maxclients": fmt.Sprint(maxConnections),
	"maxmemory": "0", "maxmemory-policy": "noeviction",
	"notify-keyspace-events": "", "proto-max-bulk-len": fmt.Sprint(maxArgument),
	"replica-read-only": "yes", "save": "", "slave-read-only": "yes", "timeout": "0",
}

func config(c *connection, _ context.Context, args [][]byte) error {
	switch {
	case is(args[0], "get") && len(args) > 1:
		found := map[string]bool{}
		for name := range settings {
			for _, pattern := range args[1:] {
				if keyspace.Match(lower(pattern), []byte(name)) {
					found[name] = true
				}
			}
		}
		c.out.mapping(len(found))
		for _, name := range slices.Sorted(maps.Keys(found)) {
			c.out.text(name)
			c.out.text(settings[name])
		}
	case is(args[0], "set") && len(args) > 2 && len(args)%2 == 1:
		for pair := range slices.Chunk(args[1:], 2) {
			if name := string(lower(pair[0])); settings[name] != string(pair[1]) {
				return errorReply(printable(fmt.Sprintf("ERR CONFIG SET failed "+
					"(possibly related to argument '%.100s') - "+
					"klatch has settings of its own, see klatch serve --help", name)))
			}
		}
		c.out.ok()
	case is(args[0], "resetstat") && len(args) == 1:
		c.out.ok()
	default:
		return errSubcommand("CONFIG", args[0])
	}
	return nil
}

// commandCommand implements COMMAND, which clients use to locate a command's keys. COMMAND DOCS is omitted so that
// redis-cli falls back to its built-in help.
func commandCommand(c *connection, _ context.Context, args [][]byte) error {
	switch {
	case len(args) == 1 && is(args[0], "count"):
		c.out.integer(int64(len(commands) + len(connectionCommands)))
	case len(args) == 0, is(args[0], "info"):
		names := slices.Sorted(maps.Keys(commands))
		if len(args) > 1 {
			names = nil
			for _, a := range args[1:] {
				names = append(names, string(lower(a)))
			}
		}
		c.out.array(len(names))
		for _, name := range names {
			c.out.describe(commands[name])
		}
	default:
		return errSubcommand("COMMAND", args[0])
	}
	return nil
}

// lastKeys maps each multi-key command to the position of its last key and the step between keys.
var lastKeys = map[string][2]int64{
	"del": {-1, 1}, "unlink": {-1, 1}, "exists": {-1, 1}, "touch": {-1, 1},
	"mget": {-1, 1}, "mset": {-1, 2}, "msetnx": {-1, 2},
	"rename": {2, 1}, "renamenx": {2, 1}, "copy": {2, 1}, "lcs": {2, 1},
}

func (r *reply) describe(c *command) {
	if c == nil {
		r.noArray()
		return
	}
	r.array(6)
	r.text(c.name)
	r.integer(int64(c.arity))
	r.set(1)
	r.status(map[bool]string{true: "write", false: "readonly"}[c.writes])
	last := lastKeys[c.name]
	for _, n := range []int64{1, cmp.Or(last[0], 1), cmp.Or(last[1], 1)} {
		r.integer(n)
	}
}

// wait implements WAIT. Acknowledged writes are already in the store, so there are no replicas to wait for.
func wait(c *connection, _ context.Context, _ [][]byte) error {
	c.out.integer(0)
	return nil
}

func role(c *connection, _ context.Context, _ [][]byte) error {
	c.out.array(3)
	c.out.text("master")
	c.out.integer(0)
	c.out.array(0)
	return nil
}

// refuseMode returns a handler that rejects a command of another Redis mode. Clients send these to detect the mode.
func refuseMode(resp errorReply) func(*connection, context.Context, [][]byte) error {
	return func(*connection, context.Context, [][]byte) error { return resp }
}
