package resp

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
)

// command describes a Redis command.
type command struct {
	name string
	// arity is the argument count, including the command name. A negative arity -n means at least n.
	arity int
	// handler executes the command and writes its reply. See call for how it reports errors.
	handler func(*call)
	flags   flags
}

// flags is a set of command properties.
type flags uint16

const (
	writes     flags = 1 << iota // modifies values
	isolated                     // its writes depend on other keys that it reads; see keyspace.Txn.Isolate
	standalone                   // runs on its own, outside any unit of work, and cannot be called from a script
	unlimited                    // exempt from the tenant's rate limit
	public                       // allowed before authentication
	immediate                    // executed rather than queued inside MULTI
	container                    // has an entry in subcommands
	lists                        // lists keys, which is slow, so it shares no unit of work with its pipeline

	reads   flags = 0                      // a plain read-only command
	control       = standalone | unlimited // concerns the connection or the server, not keys
)

func (c *command) has(f flags) bool { return c.flags&f != 0 }

// commands indexes all commands by lowercase name.
var commands = map[string]*command{}

func init() { // init avoids an initialization cycle: scripts can call any command
	for _, c := range slices.Concat(
		stringCommands, keyCommands, hashCommands, scriptCommands, connectionCommands,
		setCommands, sortedSetCommands, listCommands,
		pubsubCommands,
	) {
		commands[c.name] = &c
	}
}

// subcommands maps each container command to its subcommands and their arities, which count both names.
var subcommands = map[string]map[string]int{
	"client": {
		"id": 2, "getname": 2, "setname": 3, "setinfo": 4, "info": 2, "list": -2,
		"no-evict": 3, "no-touch": 3, "tracking": -3, "caching": 3,
	},
	"command": {"count": 2, "info": -2},
	"config":  {"get": -3, "set": -4, "resetstat": 2},
	"memory":  {"usage": -3},
	"object":  {"encoding": 3, "refcount": 3, "idletime": 3},
	"pubsub":  {"channels": -2, "numsub": -2, "numpat": 2, "shardchannels": -2, "shardnumsub": -2},
	"script":  {"load": 3, "exists": -3, "flush": -2, "kill": 2},
	"sentinel": {
		"get-master-addr-by-name": 3, "master": 3, "masters": 2, "replicas": 3, "slaves": 3, "sentinels": 3, "myid": 2,
	},
}

// request is a command with its arguments.
type request struct {
	*command
	args [][]byte // excluding the command name
}

// check validates the request's arity and subcommand.
func (r request) check() error {
	if !r.fits(r.arity) {
		return errArguments(r.name)
	}
	if !r.has(container) || len(r.args) == 0 {
		return nil
	}
	arity, known := subcommands[r.name][r.subcommand()]
	if !known {
		return r.errSubcommand()
	}
	if !r.fits(arity) {
		return errArguments(r.name + "|" + r.subcommand())
	}
	return nil
}

// fits reports whether the number of arguments satisfies arity.
func (r request) fits(arity int) bool {
	n := len(r.args) + 1
	return n == arity || arity < 0 && n >= -arity
}

// subcommand returns the first argument in lowercase.
func (r request) subcommand() string { return string(lower(bytes.Clone(r.args[0]))) }

// severalKeys reports whether the command may use more than one key.
func (r request) severalKeys() bool {
	if len(r.args) < 2 {
		return false
	}
	_, several := lastKeys[r.name]
	return several || r.runsScript()
}

// runsScript reports whether c is EVAL or one of its variants.
func (c *command) runsScript() bool { return strings.HasPrefix(c.name, "eval") }

// lower lowercases name in place and returns it, so that a map lookup needs no allocation.
func lower(name []byte) []byte {
	for i, c := range name {
		if c >= 'A' && c <= 'Z' {
			name[i] = c + 'a' - 'A'
		}
	}
	return name
}

// is reports whether argument equals word, ignoring case.
func is(argument []byte, word string) bool {
	return len(argument) == len(word) && strings.EqualFold(string(argument), word)
}

// integer parses an integer as Redis does, rejecting a plus sign, leading zeros and spaces.
func integer(text []byte) (n int64, ok bool) {
	var canonical [20]byte
	if len(text) > len(canonical) {
		return 0, false
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || !bytes.Equal(text, strconv.AppendInt(canonical[:0], n, 10)) {
		return 0, false
	}
	return n, true
}
