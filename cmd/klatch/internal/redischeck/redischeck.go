// Package redischeck finds out whether klatch can replace a running Redis server. It only reads, and never reports key
// names, which may contain cookies.
package redischeck

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/config"
	"klatch/internal/keyspace"
	server "klatch/internal/server/redis"
)

// pageKeys is the COUNT argument of SCAN, which keeps each command short on the server.
const pageKeys = 100

const eventsSetting = "notify-keyspace-events"

// Report is the result of [Check].
type Report struct {
	// Obstacles say why klatch cannot replace the server, or what could not be checked.
	Obstacles []string
	// Notes say what was found, and what to configure.
	Notes []string
}

func (r *Report) obstaclef(format string, args ...any) {
	r.Obstacles = append(r.Obstacles, fmt.Sprintf(format, args...))
}

func (r *Report) notef(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Check inspects the commands that a server has executed, and a sample of about the given number of keys, which it
// divides evenly among the databases in use. It changes the selected database of c.
func Check(c redis.Conn, sample int) (r Report, err error) {
	text, err := redis.String(c.Do("INFO", "all"))
	if err != nil {
		return r, fmt.Errorf("reading INFO: %w", err)
	}
	info := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			info[name] = value
		}
	}
	if mode := info["redis_mode"]; mode == "sentinel" {
		return r, errors.New("this server is a Sentinel: check its master instead")
	} else if mode == "cluster" {
		r.obstaclef("klatch does not speak the Redis Cluster protocol: clients must be configured for a single server")
	}
	if info["role"] == "slave" {
		r.obstaclef("this server is a replica, so it has not seen all commands: check its master too")
	}
	r.checkCommands(c, info)
	if err := r.checkKeys(c, info, sample); err != nil {
		return r, fmt.Errorf("sampling keys: %w", err)
	}
	// A managed server may refuse CONFIG.
	if setting, _ := redis.Strings(c.Do("CONFIG", "GET", eventsSetting)); len(setting) == 2 && setting[1] != "" {
		r.notef("Redis has %s %s, which an import does not copy: send CONFIG SET to klatch. "+
			"It publishes only the events del, set and expired", eventsSetting, setting[1])
	}
	r.notef("Redis uses %s of memory, and its policy is %s: set redis-maxmemory and redis-maxmemory-policy to match",
		info["used_memory_human"], info["maxmemory_policy"])
	return r, nil
}

// number returns a field of an INFO value such as "calls=3,usec=9", or zero.
func number(value, field string) int {
	_, rest, _ := strings.Cut(","+value, ","+field+"=")
	digits, _, _ := strings.Cut(rest, ",")
	n, _ := strconv.Atoi(digits)
	return n
}

// checkCommands evaluates commandstats, which include the calls from scripts.
func (r *Report) checkCommands(c redis.Conn, info map[string]string) {
	var used int
	var administrative []string
	for _, field := range slices.Sorted(maps.Keys(info)) {
		name, ok := strings.CutPrefix(field, "cmdstat_")
		calls := number(info[field], "calls")
		if !ok || calls == 0 {
			continue
		}
		switch used++; {
		case server.Serves(strings.ToLower(name)):
		case isAdministrative(c, name):
			administrative = append(administrative, name)
		default:
			r.obstaclef("unsupported command %s (calls: %d)", name, calls)
		}
	}
	if used == 0 {
		r.obstaclef("INFO has no command statistics, so the commands could not be checked")
		return
	}
	uptime, _ := time.ParseDuration(info["uptime_in_seconds"] + "s")
	r.notef("Redis has executed %d different commands since its start %s ago, or since CONFIG RESETSTAT",
		used, uptime)
	if administrative != nil {
		r.notef("These unsupported commands are for replication and administration, and were ignored: %s",
			strings.Join(administrative, ", "))
	}
}

// isAdministrative reports whether the server flags a command as one that applications do not use. If the server
// refuses the query, the result is false.
func isAdministrative(c redis.Conn, name string) bool {
	var description []any
	var flags []string
	all, _ := redis.Values(c.Do("COMMAND", "INFO", name))
	_, _ = redis.Scan(all, &description)
	_, _ = redis.Scan(description, nil, nil, &flags)
	return slices.Contains(flags, "admin")
}

// typeStats describes the sampled keys of one type.
type typeStats struct{ keys, largest int }

func (r *Report) checkKeys(c redis.Conn, info map[string]string, sample int) error {
	var databases []int
	total := 0
	for _, field := range slices.Sorted(maps.Keys(info)) {
		digits, ok := strings.CutPrefix(field, "db")
		switch database, err := strconv.Atoi(digits); {
		case !ok || err != nil:
		case database >= keyspace.MaxDatabases:
			r.obstaclef("database %d has keys, but klatch has only databases 0 to %d",
				database, keyspace.MaxDatabases-1)
		default:
			databases, total = append(databases, database), total+number(info[field], "keys")
		}
	}
	types, sampled := map[string]typeStats{}, 0
	for _, database := range databases {
		if err := sampleKeys(c, database, sample/len(databases), types); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(types)) {
		t := types[name]
		sampled += t.keys
		switch {
		case !server.StoresType(name):
			r.obstaclef("unsupported type %s (sampled keys: %d)", name, t.keys)
		case t.largest == 0:
			r.notef("Sampled keys of type %s: %d, whose sizes Redis does not report", name, t.keys)
		case name == "string" && t.largest > config.MaxRedisBytes:
			r.obstaclef("a string takes %d bytes, but klatch allows at most %d", t.largest, config.MaxRedisBytes)
		default:
			r.notef("Sampled keys of type %s: %d, of up to %d bytes", name, t.keys, t.largest)
		}
	}
	r.notef("%d of %d keys were sampled", sampled, total)
	if slices.ContainsFunc(databases, func(database int) bool { return database != 0 }) {
		r.notef("The databases %v have keys: import each of them, as in redis://HOST:PORT/1", databases)
	}
	return nil
}

// sampleKeys adds about n keys of a database to types. Redis scans in hash order, so the first keys are a random
// sample. TYPE and MEMORY USAGE take constant time, and do not count as a use of the key for eviction.
func sampleKeys(c redis.Conn, database, n int, types map[string]typeStats) error {
	if _, err := c.Do("SELECT", database); err != nil && database != 0 { // a cluster refuses even SELECT 0
		return err
	}
	cursor := "0"
	for range max(1, n/pageKeys) {
		var names []string
		page, err := redis.Values(c.Do("SCAN", cursor, "COUNT", pageKeys))
		if err == nil {
			_, err = redis.Scan(page, &cursor, &names)
		}
		if err == nil && len(names) > 0 {
			err = describeKeys(c, names, types)
		}
		if err != nil || cursor == "0" {
			return err
		}
	}
	return nil
}

func describeKeys(c redis.Conn, names []string, types map[string]typeStats) error {
	for _, name := range names {
		if err := errors.Join(c.Send("TYPE", name), c.Send("MEMORY", "USAGE", name)); err != nil {
			return err
		}
	}
	replies, err := redis.Values(c.Do(""))
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(replies, 2) {
		kind, err := redis.String(pair[0], nil)
		if err != nil {
			return err
		}
		bytes, _ := redis.Int(pair[1], nil) // managed servers may refuse MEMORY
		if kind != "none" {                 // none: expired or deleted since the scan
			types[kind] = typeStats{types[kind].keys + 1, max(types[kind].largest, bytes)}
		}
	}
	return nil
}
