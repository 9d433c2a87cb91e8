//go:build e2e

// Package caches compares klatch.NewCache with other Go caches. It is separate from package bench, so that the other
// benchmarks do not have to compile them.
package caches

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

const keyCount = 1000

// cache is a cache with two in-process nodes. Its values are monotonically increasing versions.
type cache struct {
	get     func(key string) int64 // runs on the reader node
	changed func(key string)       // runs on the writer node, after the source has changed
}

// source is the database behind a cache.
type source map[string]*atomic.Int64

func (s source) version(key string) int64 { return s[key].Load() }

// trial pairs a cache with its source.
type trial struct {
	cache
	source source
	keys   []string
}

// BenchmarkGoCaches measures the speed of hits and the visibility of updates. Use -cpu to set the number of readers.
func BenchmarkGoCaches(b *testing.B) {
	for _, c := range contenders {
		b.Run(c.name, func(b *testing.B) {
			t := trial{source: source{}}
			for i := range keyCount {
				t.keys = append(t.keys, fmt.Sprint("key", i))
				t.source[t.keys[i]] = new(atomic.Int64)
			}
			t.cache = c.start(b, t.source)
			for _, key := range t.keys {
				t.changed(key)
				t.get(key)
			}
			b.Run("hits", t.hits)
			b.Run("delay", t.delay)
			b.Run("stale", t.stale)
		})
	}
}

func (t trial) hits(b *testing.B) {
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i++ {
			t.get(t.keys[i%keyCount])
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "hits/s")
}

// delay measures the time until an update is visible on the reader node.
func (t trial) delay(b *testing.B) {
	var delays loadgen.Recorder
	for i := 0; b.Loop(); i++ {
		key := t.keys[i%keyCount]
		start := time.Now()
		version := t.update(key)
		for t.get(key) < version {
			if time.Since(start) > time.Second {
				b.Skip("updates do not reach the reader")
			}
			runtime.Gosched()
		}
		delays.Add(time.Since(start), nil)
	}
	b.ReportMetric(delays.Stats().P50, "p50-ms")
}

// stale counts reads that return an old value after its invalidation has completed. Every 200th read follows an update
// of its key.
func (t trial) stale(b *testing.B) {
	count := 0
	for i := 0; b.Loop(); i++ {
		key := t.keys[i%7]
		if i%200 == 0 {
			t.update(key)
		}
		if t.get(key) < t.source.version(key) {
			count++
		}
	}
	b.ReportMetric(1e6*float64(count)/float64(b.N), "stale/million")
}

func (t trial) update(key string) (version int64) {
	version = t.source[key].Add(1)
	t.changed(key)
	return version
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// check panics on an error. Unlike b.Fatal, that works in any goroutine.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
