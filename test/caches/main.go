// Command caches compares klatch.NewCache with other caches for Go programs. Each cache has two nodes in this process. One node
// changes values, and the other one reads them. Run it with make compare-caches.
//
// The flag -short makes it a smoke test whose figures mean nothing.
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
	// patience is how long a change may take to be seen before the table says "never".
	patience = time.Second
)

// cache is one of the caches that are compared. A value is a version, which only grows.
type cache struct {
	get     func(key string) int64 // on the reading node
	changed func(key string)       // on the other node, after the source has changed
	close   func()
}

// source is the database behind a cache.
type source map[string]*atomic.Int64

func (s source) version(key string) int64 { return s[key].Load() }

// trial is one cache with its source.
type trial struct {
	cache
	source source
	keys   []string
	scale  int // divides the durations and counts of the measurements
}

func main() {
	short := flag.Bool("short", false, "run a smoke test: a hundredth of each measurement")
	flag.Parse()
	scale := 1
	if *short {
		scale = 100
	}
	fmt.Println("| cache | million hits/s, 1 thread | 2 threads | change seen after | old values in a million reads |\n|---|---:|---:|---:|---:|")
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
	t.hits(1) // fills the cache
	fmt.Printf("| %s | %.2f | %.2f | %s | %d |\n", name, t.hits(1)/1e6, t.hits(2)/1e6, t.delay(), t.stale())
}

// hits returns the reads per second of all threads together.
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

// delay returns the median of the time from a change of the source until the other node has read the new value.
func (t trial) delay() string {
	var all []time.Duration
	for _, key := range t.keys[:200/t.scale] {
		began, version := time.Now(), t.source[key].Add(1)
		for t.changed(key); t.get(key) < version; runtime.Gosched() {
			if time.Since(began) > patience {
				return "never"
			}
		}
		all = append(all, time.Since(began))
	}
	slices.Sort(all)
	return fmt.Sprintf("%.2f ms", all[len(all)/2].Seconds()*1000)
}

// stale counts the reads that return an old value although its change had returned before. Every 200th read follows a change of its key.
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

// check panics, so that deferred calls end the servers.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
