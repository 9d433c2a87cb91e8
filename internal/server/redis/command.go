package redis

import (
	"context"
	"strings"
	"time"

	"klatch/internal/keyspace"
)

// command is one command of the protocol.
type command struct {
	name string
	// arity is the number of arguments with the name of the command. A negative number means at least so many.
	arity int
	// run answers the command. If it returns an error, the client gets this error instead of what run has written.
	run func(*call) error
	// writes says that the command changes values.
	writes bool
	// subcommands has the arity of each subcommand, with both names. It is nil for a command without subcommands.
	subcommands map[string]int
	// isolated says that what the command writes depends on other keys that it reads. See value.Unit.Isolate.
	isolated bool
}

// connectionCommand is a command that concerns the connection, so it runs by itself and not in a unit of work.
type connectionCommand struct {
	name    string
	arity   int
	run     func(*connection, context.Context, [][]byte) error
	limited bool // it works on keys, so the rate of the tenant applies
	public  bool // allowed before the login

	subcommands map[string]int // as in command
}

// call is one call of a command. A command that may write gets a unit.
type call struct {
	ctx      context.Context
	values   *keyspace.Manager
	unit     *keyspace.Unit // nil for a command that only reads, and comes before all writes of its pipeline
	database int
	args     [][]byte // without the name of the command
	out      *reply
	now      time.Time

	server   *Server
	failed   error // the error of the store that has ended a script
	readOnly bool  // the command belongs to a script that must not write
	script   bool  // a script has called the command

	unsaved bool            // the command has read a session that its unit of work has changed, so the version is not known yet
	refused *keyspace.Value // the lock that another client holds, after SET with NX and a time to live
}

// get returns the value of a key, or nil.
func (c *call) get(key []byte) (*keyspace.Value, error) {
	if c.unit == nil {
		return c.values.Get(c.ctx, c.database, key)
	}
	return c.unit.Get(c.database, key)
}

// set gives a key a new value. It deletes the key if v is nil or its deadline is past.
func (c *call) set(key []byte, v *keyspace.Value) error {
	if v != nil && !v.Expires.IsZero() && !v.Expires.After(c.unit.Now) {
		v = nil
	}
	return c.unit.Set(c.database, key, v)
}

// put is like set for a command that does not need the old value. See value.Unit.Put.
func (c *call) put(key []byte, v *keyspace.Value) error {
	if !v.Expires.IsZero() && !v.Expires.After(c.unit.Now) {
		return c.set(key, nil)
	}
	return c.unit.Put(c.database, key, v)
}

// typed returns the value of a key if it has this type, nil if there is none, and otherwise an error.
func (c *call) typed(key []byte, t byte) (*keyspace.Value, error) {
	v, err := c.get(key)
	if err == nil && v != nil && byte(v.Type) != t {
		return nil, errWrongType
	}
	return v, err
}

// commands has the commands on values, by their names in lower case.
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

// lower returns a name in lower case. The result shares memory with name, and the compiler needs no allocation to look it up.
func lower(name []byte) []byte {
	for i, c := range name {
		if c >= 'A' && c <= 'Z' {
			name[i] = c + 'a' - 'A'
		}
	}
	return name
}

// is reports whether an argument is this word, in any case.
func is(argument []byte, word string) bool {
	return len(argument) == len(word) && strings.EqualFold(string(argument), word)
}

// checkForm returns the error for a wrong number of arguments or an unknown subcommand, or nil.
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
