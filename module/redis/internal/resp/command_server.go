package resp

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"klatch/module/redis/internal/keyspace"
)

// fixedSettings holds the Redis configuration parameters that clients query, with values that describe klatch.
var fixedSettings = map[string]string{
	"appendonly": "yes", "databases": "16",
	eventsSetting: "", "proto-max-bulk-len": fmt.Sprint(maxArgument),
	"replica-read-only": "yes", "save": "", "slave-read-only": "yes", "timeout": "0",
}

func config(c *call) {
	c.use(asServer)
	limits, _ := c.values.Quota()
	settings := maps.Clone(fixedSettings)
	settings["maxclients"] = fmt.Sprint(c.server.maxConnections)
	settings["maxmemory"], settings["maxmemory-policy"] = fmt.Sprint(limits.Cache), string(limits.Policy)
	switch args := c.args[1:]; c.subcommand() {
	case "get":
		var found []any
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			if slices.ContainsFunc(args, func(p []byte) bool { return keyspace.Match(lower(p), []byte(name)) }) {
				if name == eventsSetting {
					settings[name] = c.events()
				}
				found = append(found, name, settings[name])
			}
		}
		c.out.dictionary(found...)
	case "set":
		if len(args)%2 != 0 {
			c.fail(errSyntax)
		}
		var events []byte
		for name, value := range fields(args).all {
			if is(name, eventsSetting) {
				events = append([]byte{}, value...)
			} else if c.err == nil && settings[string(lower(name))] != string(value) {
				c.failf("ERR CONFIG SET failed (possibly related to argument '%.100s') - "+
					"klatch has settings of its own, see klatch serve --help", name)
				c.unsupported("config|set")
			}
		}
		if events != nil {
			c.setEvents(events)
		}
		c.out.ok()
	case "resetstat":
		c.out.ok()
	}
}

// commandCommand implements COMMAND, which clients use to locate a command's keys. COMMAND DOCS is omitted so that
// redis-cli falls back to its built-in help.
func commandCommand(c *call) {
	if len(c.args) > 1 { // COMMAND INFO with names
		c.out.array(len(c.args) - 1)
		for _, name := range c.args[1:] {
			c.out.describe(commands[string(lower(name))])
		}
		return
	}
	if len(c.args) == 1 && c.subcommand() == "count" {
		c.out.count(len(commands))
		return
	}
	names := slices.Sorted(maps.Keys(commands))
	names = slices.DeleteFunc(names, func(name string) bool { return commands[name].has(standalone) })
	c.out.array(len(names))
	for _, name := range names {
		c.out.describe(commands[name])
	}
}

// lastKeys maps each multi-key command to the position of its last key and the step between keys.
var lastKeys = map[string][2]int64{
	"del": {-1, 1}, "unlink": {-1, 1}, "exists": {-1, 1}, "touch": {-1, 1},
	"mget": {-1, 1}, "mset": {-1, 2}, "msetnx": {-1, 2},
	"rename": {2, 1}, "renamenx": {2, 1}, "copy": {2, 1},
	"sunion": {-1, 1}, "sinter": {-1, 1}, "sdiff": {-1, 1},
	"sunionstore": {-1, 1}, "sinterstore": {-1, 1}, "sdiffstore": {-1, 1},
	"smove":       {2, 1},
	"zinterstore": {1, 1}, // as in Redis, only the destination has a fixed position
}

// describe writes a command's entry in the reply to COMMAND. Standalone commands have none.
func (r *reply) describe(c *command) {
	if c == nil || c.has(standalone) {
		r.noArray()
		return
	}
	access, last := "readonly", lastKeys[c.name]
	if c.has(writes) {
		access = "write"
	}
	r.array(6)
	r.values(c.name, c.arity)
	r.set(1)
	r.status(access)
	if c.has(lists) || c.name == "publish" {
		r.values(0, 0, 0)
		return
	}
	r.values(1, cmp.Or(last[0], 1), cmp.Or(last[1], 1))
}

// wait implements WAIT. Acknowledged writes are already in the store, so there are no replicas to wait for.
func wait(c *call) { c.out.integer(0) }

func role(c *call) { c.out.list("master", 0, []any{}) }

// noCluster rejects the commands of Redis Cluster. Clients send them to detect whether the server is in cluster mode.
func noCluster(c *call) { c.failf("ERR This instance has cluster support disabled") }
