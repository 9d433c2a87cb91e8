package redis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file is the sequential model of Redis for TestHistory. It shares no code with the module.

// step is what Redis executes atomically: a command, a transaction or a script.
type step struct {
	client     int
	commands   [][]string
	replies    []string // as show formats them; nil if the outcome is unknown
	begin, end int64    // Unix microseconds
	afterWrite bool     // it follows a write in a pipeline that the node has received whole
}

// strict reports whether the step must see all earlier ones, even those that are not yet acknowledged.
func (s step) strict() bool { return s.afterWrite || s.writes() }

// acknowledged returns the time by which the step has taken effect.
func (s step) acknowledged() int64 {
	if s.replies == nil {
		return math.MaxInt64
	}
	return s.end
}

const noSuchKey = "ERR no such key"

var readCommands = strings.Fields("GET MGET EXISTS PEXPIRETIME HGET HLEN SCARD SISMEMBER SMISMEMBER ZSCORE LRANGE")

func isWrite(command []string) bool { return !slices.Contains(readCommands, command[0]) }

func (s step) writes() bool { return slices.ContainsFunc(s.commands, isWrite) }

func (s step) uses(key string) bool {
	return slices.ContainsFunc(s.commands, func(command []string) bool { return slices.Contains(command, key) })
}

// entry is the value of a key. Its slice and map are shared between states, and never modified.
type entry struct {
	text     string
	list     []string
	members  map[string]string // of a hash, set or sorted set
	deadline window            // zero means never
}

// window bounds a deadline, in Unix milliseconds. A client cannot tell when exactly its command has run.
type window struct{ earliest, latest int64 }

func (e entry) equal(o entry) bool {
	return e.text == o.text && e.deadline == o.deadline &&
		slices.Equal(e.list, o.list) && maps.Equal(e.members, o.members)
}

// database is a state of the model.
type database map[string]entry

// after returns the states to which s can lead. There are none if its replies are impossible.
func (d database) after(s step) (states []database) {
	if s.replies == nil {
		states = append(states, d)
	}
	for _, next := range d.expiries(s) {
		if !next.run(s) {
			continue
		}
		if !s.writes() {
			return []database{d} // a write in flight may still renew a key that a read finds expired
		}
		states = append(states, next)
	}
	return states
}

// expiries returns a copy of d for each combination of keys that s may find expired.
func (d database) expiries(s step) []database {
	all := []database{maps.Clone(d)}
	for key, e := range d {
		if e.deadline == (window{}) || s.end/1000 < e.deadline.earliest || !s.uses(key) {
			continue
		}
		for _, each := range all {
			if s.begin/1000 < e.deadline.latest {
				all = append(all, maps.Clone(each))
			}
			delete(each, key)
		}
	}
	return all
}

// run applies s, and reports whether its replies are right.
func (d database) run(s step) bool {
	for i, command := range s.commands {
		if s.replies == nil {
			d.execute(s, command, fmt.Sprint(s.begin))
		} else if fmt.Sprint(d.execute(s, command, s.replies[i])) != s.replies[i] {
			return false
		}
	}
	return true
}

// execute applies a command and returns its reply. Of the replies that the time allows, it picks the closest to got.
func (d database) execute(s step, command []string, got string) any {
	name, key, args := command[0], command[1], command[2:]
	e, exists := d[key]
	in := func(ttl string) window { return window{s.begin/1000 + number(ttl), s.end/1000 + number(ttl)} }
	switch name {
	case "FLUSHDB":
		clear(d)
	case "GET":
		return orNull(e.text)
	case "MGET":
		return orNull(e.text) + " " + orNull(d[args[0]].text)
	case "SET": // key value [PX ttl [NX]]
		if len(args) > 3 && exists {
			return nil
		}
		e = entry{text: args[0]}
		if len(args) > 1 {
			e.deadline = in(args[2])
		}
		d[key] = e
	case "MSET":
		d[key] = entry{text: args[0]}
		d[args[1]] = entry{text: args[2]}
	case "INCR":
		e.text = fmt.Sprint(number(e.text) + 1)
		d[key] = e
		return e.text
	case "STAMP": // see interpreter
		now := max(min(number(got), s.end), s.begin, number(e.text))
		d[key] = entry{text: fmt.Sprint(now)}
		return now
	case "IFHELD": // see interpreter
		if e.text != args[0] {
			return 0
		}
		return d.execute(s, args[1:], got)
	case "EXISTS":
		return count(exists)
	case "DEL":
		before := len(d)
		for _, key := range command[1:] {
			delete(d, key)
		}
		return before - len(d)
	case "COPY": // with REPLACE
		if exists {
			d[args[0]] = e
		}
		return count(exists)
	case "RENAME":
		if !exists {
			return noSuchKey
		}
		delete(d, key)
		d[args[0]] = e
	case "PEXPIRE":
		e.deadline = in(args[0])
		d.put(key, e)
		return count(exists)
	case "PERSIST":
		expiring := e.deadline != window{}
		e.deadline = window{}
		d.put(key, e)
		return count(expiring)
	case "PEXPIRETIME":
		if e.deadline == (window{}) {
			return count(exists) - 2
		}
		return max(min(number(got), e.deadline.latest), e.deadline.earliest)
	default:
		return d.executeOnCollection(name, key, args)
	}
	return "OK"
}

func (d database) executeOnCollection(name, key string, args []string) any {
	e := d[key]
	switch name {
	case "HGET", "ZSCORE":
		return orNull(e.members[args[0]])
	case "SISMEMBER", "SMISMEMBER":
		var found []any
		for _, member := range args {
			found = append(found, count(e.members[member] != ""))
		}
		return show(found, nil)
	case "HLEN", "SCARD":
		return len(e.members)
	case "HSET":
		return d.setMembers(key, args[:1], args[1])
	case "SADD":
		return d.setMembers(key, args, "1")
	case "HDEL", "SREM", "ZREM":
		return -d.setMembers(key, args, "")
	case "SMOVE":
		if d.setMembers(key, args[1:], "") == 0 {
			return 0
		}
		d.setMembers(args[0], args[1:], "1")
		return 1
	case "ZINCRBY":
		score := fmt.Sprint(number(e.members[args[1]]) + number(args[0]))
		d.setMembers(key, args[1:], score)
		return score
	case "LRANGE": // 0 -1
		return strings.Join(e.list, " ")
	case "RPUSH":
		e.list = slices.Concat(e.list, args)
		d[key] = e
		return len(e.list)
	case "LTRIM": // start -1
		e.list = e.list[min(int(number(args[0])), len(e.list)):]
		d.put(key, e)
		return "OK"
	case "LPOP":
		if len(e.list) == 0 {
			return nil
		}
		d.put(key, entry{list: e.list[1:], deadline: e.deadline})
		return e.list[0]
	}
	panic("the model lacks " + name)
}

// setMembers gives members a value, or removes them if it is empty. It returns the change in their number.
func (d database) setMembers(key string, names []string, value string) int {
	old := d[key]
	members := make(map[string]string, len(old.members))
	maps.Copy(members, old.members)
	for _, name := range names {
		if value == "" {
			delete(members, name)
		} else {
			members[name] = value
		}
	}
	d.put(key, entry{members: members, deadline: old.deadline})
	return len(members) - len(old.members)
}

// put stores e, or deletes the key if e is empty.
func (d database) put(key string, e entry) {
	if len(e.text)+len(e.list)+len(e.members) == 0 {
		delete(d, key)
	} else {
		d[key] = e
	}
}

func orNull(text string) string { return cmp.Or(text, show(nil, nil)) }

// number parses an integer. A missing value counts as zero.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func count(found bool) int {
	if found {
		return 1
	}
	return 0
}
