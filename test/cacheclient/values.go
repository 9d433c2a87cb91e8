package cacheclient

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/appcache"
	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

// Values is a range of numbered keys. Each has a value of Size bytes, which repeats the key.
type Values struct {
	First, Count, Size int
	Tag                string // of each value, unless it is empty
}

func (v Values) key(i int) string { return fmt.Sprintf("%022d", v.First+i) }

func (v Values) value(i int) string {
	key := v.key(i)
	return strings.Repeat(key, v.Size/len(key)+1)[:v.Size]
}

func (v Values) withoutBytes() Values { return Values{First: v.First, Count: v.Count} }

// keys returns a JSON array.
func (v Values) keys() string { return `["` + v.join(v.key, `","`) + `"]` }

// items returns the JSON member of a put or a fill, which bytes must follow.
func (v Values) items() string {
	tags := ""
	if v.Tag != "" {
		tags = fmt.Sprintf(`,"tags":[%q]`, appcache.Name{Application: "load", Cache: "load"}.TagScope(v.Tag))
	}
	item := func(i int) string {
		if v.Size == 0 {
			return fmt.Sprintf(`{"key":%q}`, v.key(i))
		}
		return fmt.Sprintf(`{"key":%q,"length":%d,"ttlMs":3600000%s}`, v.key(i), v.Size, tags)
	}
	return `"items":[` + v.join(item, ",") + `]`
}

func (v Values) bytes() string { return v.join(v.value, "") }

func (v Values) join(part func(i int) string, separator string) string {
	parts := make([]string, v.Count)
	for i := range parts {
		parts[i] = part(i)
	}
	return strings.Join(parts, separator)
}

// batches splits v into parts that fit into a call, and into its response.
func (v Values) batches() (all []Values) {
	const maxKeys, maxBytes = 500, 600 << 10
	step := min(maxKeys, maxBytes/v.Size)
	for i := 0; i < v.Count; i += step {
		all = append(all, Values{v.First + i, min(step, v.Count-i), v.Size, v.Tag})
	}
	return all
}

// Store sends any number of values with [Client.Set] or [Client.Fill].
func Store(t testing.TB, nodes testcluster.Cluster, v Values, send func(*Client, Values) error) {
	t.Helper()
	sendBatches(t, nodes, v.batches(), send)
}

// Held returns how many of the values the nodes hold. It reads the newest first, since the lease of a miss takes
// memory, and could evict a value from a full cache.
func Held(t testing.TB, nodes testcluster.Cluster, v Values) int {
	t.Helper()
	batches := v.batches()
	slices.Reverse(batches)
	var held atomic.Int64
	sendBatches(t, nodes, batches, func(c *Client, batch Values) error {
		hits, err := c.Hits(batch)
		held.Add(int64(hits))
		return err
	})
	return int(held.Load())
}

// WantHeld fails the test unless the nodes hold all of the values.
func WantHeld(t testing.TB, nodes testcluster.Cluster, when string, values ...Values) {
	t.Helper()
	for _, v := range values {
		if got := Held(t, nodes, v); got != v.Count {
			t.Fatalf("%s: the nodes hold %d of %+v, want all", when, got, v)
		}
	}
}

func sendBatches(t testing.TB, nodes testcluster.Cluster, batches []Values, send func(*Client, Values) error) {
	t.Helper()
	if len(batches) == 0 {
		return
	}
	clients := NewGroup(t, nodes, 3)
	var failed atomic.Bool
	loadgen.Workload{Clients: len(clients), Total: len(batches), Do: func(client, n int) {
		if failed.Load() {
			return
		}
		if err := send(clients[client], batches[n]); err != nil {
			failed.Store(true)
			t.Error(err)
		}
	}}.Run(t.Context())
	if failed.Load() {
		t.FailNow()
	}
}

// NewGroup returns clients that are spread over the nodes, and closes them at the end of the test.
func NewGroup(t testing.TB, nodes testcluster.Cluster, size int) (clients []*Client) {
	for i := range size {
		c := New(nodes, i)
		t.Cleanup(c.Close)
		clients = append(clients, c)
	}
	return clients
}
