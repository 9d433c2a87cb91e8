package redis

import (
	"context"
	"strings"
	"time"

	"klatch/internal/keyspace"
)

// command describes a Redis command.
type command struct {
	name string
	// arity is the argument count, including the command name. A negative arity -n means at least n.
	arity int
	// run executes the command and writes its reply. If it returns an error, the error replaces any reply written so
	// far.
	run func(*call) error
	// writes is set if the command modifies values.
	writes bool
	// subcommands maps each subcommand to its arity, counting both names. It is nil if there are no subcommands.
	subcommands map[string]int
	// isolated is set if the command's writes depend on other keys that it reads. See keyspace.Txn.Isolate.
	isolated bool
}

// connectionCommand is a connection-level command. It runs on its own, outside any unit of work.
type connectionCommand struct {
	name    string
	arity   int
	run     func(*connection, context.Context, [][]byte) error
	limited bool // accesses keys, so the tenant's rate limit applies
	public  bool // allowed before authentication

	subcommands map[string]int // as in command
}

// call is one invocation of a command. Commands that may write run in a unit of work.
type call struct {
	ctx      context.Context
	values   *keyspace.Manager
	unit     *keyspace.Txn // nil for a read that precedes all writes in its pipeline
	database int
	args     [][]byte // excluding the command name
	out      *reply
	now      time.Time

	server   *Server
	failed   error // store error that aborted a script
	readOnly bool  // running in a read-only script
	script   bool  // invoked from a script

	unsaved bool            // read a session modified in the same unit of work, which has no version yet
	refused *keyspace.Value // another client's lock that made SET NX with a TTL fail
}

// get returns the value of a key, or nil.
func (c *call) get(key []byte) (*keyspace.Value, error) {
	if c.unit == nil {
		return c.values.Get(c.ctx, c.database, key)
	}
	return c.unit.Get(c.database, key)
}

// set stores v under key. A nil or already expired v deletes the key.
func (c *call) set(key []byte, v *keyspace.Value) error {
	if v != nil && !v.Expires.IsZero() && !v.Expires.After(c.unit.Now) {
		v = nil
	}
	return c.unit.Set(c.database, key, v)
}

// put is like set, for commands that do not need the old value. See keyspace.Txn.Put.
func (c *call) put(key []byte, v *keyspace.Value) error {
	if !v.Expires.IsZero() && !v.Expires.After(c.unit.Now) {
		return c.set(key, nil)
	}
	return c.unit.Put(c.database, key, v)
}

// typed returns the value at key, or nil if there is none. It returns errWrongType if the value is not of type t.
func (c *call) typed(key []byte, t byte) (*keyspace.Value, error) {
	v, err := c.get(key)
	if err == nil && v != nil && byte(v.Type) != t {
		return nil, errWrongType
	}
	return v, err
}

// commands indexes the data commands by lowercase name.
var commands = index(stringCommands, bitCommands, keyCommands, hashCommands)

func index(lists ...[]command) map[string]*command {
	all := map[string]*command{}
	for _, list := range lists {
		for i := range list {
			all[list[i].name] = &list[i]
		}
	}
	return all
}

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

// checkForm validates a command's arity and subcommand.
func checkForm(name string, arity int, subcommands map[string]int, args [][]byte) error {
	if !fits(arity, len(args)) {
		return errArguments(name)
	}
	if subcommands == nil || len(args) == 1 {
		return nil
	}
	subcommand := strings.ToLower(string(args[1]))
	switch arity, known := subcommands[subcommand]; {
	case !known:
		return errSubcommand(strings.ToUpper(name), args[1])
	case !fits(arity, len(args)):
		return errArguments(name + "|" + subcommand)
	default:
		return nil
	}
}

func fits(arity, arguments int) bool { return arguments == arity || arity < 0 && arguments >= -arity }
