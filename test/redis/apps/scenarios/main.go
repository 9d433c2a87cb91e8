// Command scenarios runs a scenario for rueidis. test/e2e/redis/scenarios_test.go describes the protocol.
//
// Usage: scenarios tracking|aside
package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidisaside"
)

// ttl outlasts the test, so only an invalidation can remove an entry from a client's cache.
const ttl = time.Hour

// clients holds the client of each port for all rounds.
var clients = map[string]rueidisaside.CacheAsideClient{}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if err := round(words[0], words[1], words[2]); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}

func round(id, a, b string) error {
	for _, port := range []string{a, b} {
		if clients[port] != nil {
			continue
		}
		client, err := rueidisaside.NewClient(rueidisaside.ClientOption{
			ClientOption: rueidis.ClientOption{InitAddress: []string{"127.0.0.1:" + port}},
		})
		if err != nil {
			return err
		}
		clients[port] = client
	}
	// A server may flush a client's cache at any time, and a reconnection does too. That costs hits but must never
	// yield a wrong value, so a scenario is repeated until it is efficient. The test bounds the wait.
	scenario := map[string]scenario{"tracking": tracking, "aside": aside}[os.Args[1]]
	for try := 0; ; try++ {
		efficient, err := scenario(context.Background(), fmt.Sprint(id, ":", try), clients[a], clients[b])
		if efficient || err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

type scenario func(ctx context.Context, key string, a, b rueidisaside.CacheAsideClient) (efficient bool, err error)

// tracking checks that a write invalidates its own key in the client's cache, and no other.
func tracking(ctx context.Context, key string, a, b rueidisaside.CacheAsideClient) (efficient bool, err error) {
	reader, writer := a.Client(), b.Client()
	set := func(key, value string) error {
		return writer.Do(ctx, writer.B().Set().Key(key).Value(value).Build()).Error()
	}
	get := func() rueidis.RedisResult { return reader.DoCache(ctx, reader.B().Get().Key(key).Cache(), ttl) }
	if err := set(key, "old"); err != nil {
		return false, err
	}
	const reads = 10
	hits := 0
	for range reads {
		result := get()
		if value, err := result.ToString(); value != "old" {
			return false, fmt.Errorf("DoCache = %q, %v, want old", value, err)
		}
		if result.IsCacheHit() {
			hits++
		}
		if err := set(key+":other", "value"); err != nil {
			return false, err
		}
	}
	if err := set(key, "new"); err != nil {
		return false, err
	}
	for ; ; time.Sleep(5 * time.Millisecond) {
		if value, err := get().ToString(); value == "new" || err != nil {
			return hits == reads-1, err
		}
	}
}

// aside checks that a client waits for the value that another is loading, and sees its deletion.
func aside(ctx context.Context, key string, a, b rueidisaside.CacheAsideClient) (efficient bool, err error) {
	var loads atomic.Int32
	results := make(chan error)
	for _, client := range []rueidisaside.CacheAsideClient{a, b} {
		go func() {
			value, err := client.Get(ctx, ttl, key, func(context.Context, string) (string, error) {
				loads.Add(1)
				time.Sleep(50 * time.Millisecond)
				return "old", nil
			})
			if err == nil && value != "old" {
				err = fmt.Errorf("got %q, want old", value)
			}
			results <- err
		}()
	}
	if err := cmp.Or(<-results, <-results); err != nil {
		return false, err
	}
	if err := a.Del(ctx, key); err != nil {
		return false, err
	}
	for ; ; time.Sleep(5 * time.Millisecond) {
		value, err := b.Get(ctx, ttl, key, func(context.Context, string) (string, error) { return "new", nil })
		if value == "new" || err != nil {
			return loads.Load() == 1, err
		}
	}
}
