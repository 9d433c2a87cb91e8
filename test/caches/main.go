// Command caches benchmarks klatch.NewCache against other Go caches. Each cache has two in-process nodes, one writing
// and one reading. Run it with make compare-caches.
//
// With -short it runs a smoke test, whose numbers are meaningless.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	keyCount = 1000
	// visibilityTimeout is how long to wait for a write to become visible before reporting "never".
	visibilityTimeout = time.Second
)

// cache is a cache under test. Its values are monotonically increasing versions.
type cache struct {
	get     func(key string) int64 // runs on the reader node
	changed func(key string)       // runs on the writer node, after the source has changed
	close   func()
}

// source is the database behind a cache.
type source map[string]*atomic.Int64

func (s source) version(key string) int64 { return s[key].Load() }

// trial pairs a cache with its source.
type trial struct {
	cache
	source source
	keys   []string
	scale  int // divisor for durations and iteration counts
}

func main() {
	short := flag.Bool("short", false, "run a smoke test: a hundredth of each measurement")
	flag.Parse()
	scale := 1
	if *short {
		scale = 100
	}
	fmt.Println("| cache | million hits/s, 1 thread | 2 threads | change seen after | " +
		"old values in a million reads |\n" +
		"|---|---:|---:|---:|---:|")
	for _, c := range contenders {
		measure(c.name, scale, c.start)
	}
}

func measure(name string, scale int, start func(ctx context.Context, dir string, s source) cache) {
	dir := must(os.MkdirTemp("", "caches"))
	defer os.RemoveAll(dir)
	t := trial{source: source{}, scale: scale}
	for i := range keyCount {
		t.keys = append(t.keys, "key"+strconv.Itoa(i))
		t.source[t.keys[i]] = new(atomic.Int64)
	}
	t.cache = start(context.Background(), dir, t.source)
	defer t.close()
	for _, key := range t.keys {
		t.changed(key)
	}
	t.hits(1) // warm the cache
	fmt.Printf("| %s | %.2f | %.2f | %s | %d |\n", name, t.hits(1)/1e6, t.hits(2)/1e6, t.delay(), t.stale())
}

// hits returns the total reads per second across all threads.
func (t trial) hits(threads int) float64 {
	var reads atomic.Int64
	var reading sync.WaitGroup
	began := time.Now()
	for range threads {
		reading.Go(func() {
			for time.Since(began) < 2*time.Second/time.Duration(t.scale) {
				for _, key := range t.keys {
					t.get(key)
				}
				reads.Add(keyCount)
			}
		})
	}
	reading.Wait()
	return float64(reads.Load()) / time.Since(began).Seconds()
}

// delay returns the median time until a change to the source is visible on the reader node.
func (t trial) delay() string {
	var all []time.Duration
	for _, key := range t.keys[:200/t.scale] {
		began, version := time.Now(), t.source[key].Add(1)
		for t.changed(key); t.get(key) < version; runtime.Gosched() {
			if time.Since(began) > visibilityTimeout {
				return "never"
			}
		}
		all = append(all, time.Since(began))
	}
	slices.Sort(all)
	return fmt.Sprintf("%.2f ms", all[len(all)/2].Seconds()*1000)
}

// stale counts reads that return an old value after its invalidation has completed. Every 200th read follows a write to
// its key.
func (t trial) stale() (count int) {
	for i := range 1_000_000 / t.scale {
		key := t.keys[i%7]
		if i%200 == 0 {
			t.source[key].Add(1)
			t.changed(key)
		}
		if t.get(key) < t.source.version(key) {
			count++
		}
	}
	return count * t.scale
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// check panics on error, so that deferred calls still stop the servers.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
