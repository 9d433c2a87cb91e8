//go:build e2e && linux

package bench

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

// tokenBucket is a rate limiter that writes both of its keys for every request.
var tokenBucket = redis.NewScript(2, `
local time = redis.call('TIME')
local now = time[1] + time[2] / 1e6
local last = tonumber(redis.call('GET', KEYS[2])) or now
local tokens = math.min(10, (tonumber(redis.call('GET', KEYS[1])) or 10) + math.max(0, now - last) * 10)
local admitted = tokens >= 1 and 1 or 0
redis.call('SETEX', KEYS[1], 60, tokens - admitted)
redis.call('SETEX', KEYS[2], 60, now)
return admitted`)

// contendedLoads are requests that all write the key shared.
var contendedLoads = []struct {
	name string
	send func(conn redis.Conn, shared string) (any, error)
}{
	{"counter", func(conn redis.Conn, shared string) (any, error) { return conn.Do("INCR", shared) }},
	{"limiter", func(conn redis.Conn, shared string) (any, error) {
		return tokenBucket.Do(conn, shared, shared+".time")
	}},
	{"tag", func(conn redis.Conn, shared string) (any, error) {
		own := rand.Text()
		_ = conn.Send("MULTI") // Do returns the errors
		_ = conn.Send("SET", own, strings.Repeat("x", valueBytes))
		_ = conn.Send("SADD", shared, own)
		return conn.Do("EXEC")
	}},
}

// BenchmarkRedisContention has 1, 48 and 200 clients write the same keys through three nodes. It fails if a request
// does, or unless 48 clients reach three times the rate of one, with a p99 under 250 ms.
func BenchmarkRedisContention(b *testing.B) {
	for _, name := range []string{"embedded", "sqlite", "postgres"} {
		b.Run(name, func(b *testing.B) {
			store, env := embedded, []string(nil)
			switch name {
			case "sqlite":
				store = testcluster.SQLite(b)
			case "postgres":
				direct, user := startDurablePostgres(b)
				store, env = direct, []string{"KLATCH_STORE_USER=" + user}
			}
			cluster := startCluster(b, 3, store, func(n *testcluster.Node) []string {
				n.Env = append(n.Env, env...)
				return []string{"--redis", n.Redis}
			})
			conns := make([]redis.Conn, 200)
			for i := range conns {
				conns[i] = endpoint{address: cluster[i%len(cluster)].Redis}.dial(b)
				defer conns[i].Close()
			}
			for _, load := range contendedLoads {
				b.Run(load.name, func(b *testing.B) { contend(b, conns, load.send) })
			}
			b.Run("refill", func(b *testing.B) { refill(b, conns[0]) })
		})
	}
}

// contend reports the median rate and p99 of a load for each number of clients.
func contend(b *testing.B, conns []redis.Conn, send func(redis.Conn, string) (any, error)) {
	rates, p99s := map[int][]float64{}, map[int][]float64{}
	for b.Loop() {
		for _, clients := range []int{1, 48, len(conns)} {
			shared := rand.Text()
			got := generate(b, loadgen.Workload{Clients: clients, Duration: turnTime}, func(client, _ int) error {
				_, err := send(conns[client], shared)
				return err
			})
			rates[clients] = append(rates[clients], got.perSecond)
			p99s[clients] = append(p99s[clients], got.p99)
		}
	}
	b.ReportMetric(0, "ns/op") // hides the duration of a round
	for clients := range rates {
		b.ReportMetric(median(rates[clients]), fmt.Sprintf("requests/s@%d", clients))
		b.ReportMetric(median(p99s[clients]), fmt.Sprintf("p99-ms@%d", clients))
	}
	if median(rates[48]) < 3*median(rates[1]) || median(p99s[48]) >= 250 {
		b.Errorf("rates %v and p99s %v by clients, want three times the rate of one at 48, and under 250 ms",
			rates, p99s)
	}
}

// refill reports the time of an MSET of 3,000 new keys, and of the same command after FLUSHALL.
func refill(b *testing.B, conn redis.Conn) {
	times := map[string][]float64{}
	for b.Loop() {
		var pairs []any
		for range 3000 {
			pairs = append(pairs, rand.Text(), "x")
		}
		for _, unit := range []string{"ms-new", "ms-flushed"} {
			began := time.Now()
			_, err := conn.Do("MSET", pairs...)
			check(b, err)
			times[unit] = append(times[unit], float64(time.Since(began).Milliseconds()))
			_, err = conn.Do("FLUSHALL")
			check(b, err)
		}
	}
	for unit, all := range times {
		b.ReportMetric(median(all), unit)
	}
}
