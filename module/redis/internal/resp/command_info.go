package resp

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"
)

// infoSections are the sections of INFO. Each returns alternating field names and values. Some clients send INFO on
// every connect, so none may wait for the store or for a peer.
var infoSections = []struct {
	name   string
	fields func(*call) []any
}{
	{"Server", serverInfo},
	{"Clients", func(c *call) []any {
		return []any{"connected_clients", c.server.count(), "maxclients", c.server.maxConnections, "blocked_clients", 0}
	}},
	{"Memory", memoryInfo},
	{"Persistence", func(*call) []any { return []any{"loading", 0, "async_loading", 0} }},
	{"Stats", statsInfo},
	{"Replication", func(*call) []any { return []any{"role", "master", "connected_slaves", 0} }},
	{"Cluster", func(*call) []any { return []any{"cluster_enabled", 0} }},
	{"Keyspace", keyspaceInfo},
}

// info implements INFO with the fields that clients and exporters read.
func info(c *call) {
	var text []byte
	for _, s := range infoSections {
		wanted := func(name []byte) bool {
			return is(name, s.name) || is(name, "all") || is(name, "everything") || is(name, "default")
		}
		if len(c.args) > 0 && !slices.ContainsFunc(c.args, wanted) {
			continue
		}
		if text != nil {
			text = append(text, "\r\n"...)
		}
		text = fmt.Appendf(text, "# %s\r\n", s.name)
		for field := range slices.Chunk(s.fields(c), 2) {
			text = fmt.Appendf(text, "%s:%v\r\n", field...)
		}
	}
	c.out.verbatim(string(text))
}

func serverInfo(c *call) []any {
	_, port, _ := net.SplitHostPort(c.net.LocalAddr().String())
	uptime := time.Since(c.server.started)
	return []any{
		"redis_version", redisVersion, "redis_mode", c.mode(), "server_name", "klatch", "os", runtime.GOOS,
		"arch_bits", strconv.IntSize, "process_id", os.Getpid(), "run_id", c.server.runID, "tcp_port", port,
		"uptime_in_seconds", int(uptime.Seconds()), "uptime_in_days", int(uptime.Hours() / 24),
	}
}

// memoryInfo reports the tenant's quota. Symfony will not write to a cache whose policy may evict keys without a TTL.
func memoryInfo(c *call) []any {
	limits, used := c.values.Quota()
	return []any{
		"used_memory", used, "used_memory_human", humanBytes(used),
		"maxmemory", limits.Cache, "maxmemory_human", humanBytes(limits.Cache), "maxmemory_policy", limits.Policy,
	}
}

func statsInfo(c *call) []any {
	counts := c.usage.counts
	if counts == nil || counts.Shared { // do not reveal other tenants' traffic
		counts = new(Counts)
	}
	return []any{
		"total_connections_received", c.server.lastID.Load(),
		"total_commands_processed", counts.OK.Load() + counts.Failed.Load(),
		"evicted_keys", c.values.Stats().Evicted,
		"keyspace_hits", counts.Hits.Load() + c.usage.hits, "keyspace_misses", counts.Misses.Load() + c.usage.misses,
	}
}

func keyspaceInfo(c *call) (fields []any) {
	for number, db := range c.values.Stats().Databases {
		if db.Keys > 0 {
			fields = append(fields, fmt.Sprint("db", number), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d",
				db.Keys, db.Expiring, int64(db.TTL)/max(db.Expiring, 1)))
		}
	}
	return fields
}

// humanBytes formats a size as Redis does, such as 512B or 1.50M.
func humanBytes(n int64) string {
	if n < 1024 {
		return fmt.Sprint(n, "B")
	}
	size, units := float64(n)/1024, "KMGTPE"
	for size >= 1024 {
		size, units = size/1024, units[1:]
	}
	return strconv.FormatFloat(size, 'f', 2, 64) + units[:1]
}
