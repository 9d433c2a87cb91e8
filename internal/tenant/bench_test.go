package tenant

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"klatch/internal/listener/authority"
	"klatch/proto"
)

// many returns a table of n tenants, each with a host and a setting.
func many(n int) *table[int] {
	known := newTable[int]()
	for i := range n {
		known.apply(&proto.Tenant{
			Name: fmt.Sprintf("t%d", i), Made: 1, Version: 1,
			Hosts: []string{fmt.Sprintf("t%d.example.com", i)}, Settings: map[string]string{"session.idle": "5m"},
		}, func(*Site[int]) int { return 0 })
	}
	return known
}

func TestFindDoesNotAllocate(t *testing.T) {
	known := many(10_000)
	for _, host := range []string{"t77.example.com", "t77.example.com:8080", "nobody.example.com", "[2001:db8::1]:80"} {
		if n := testing.AllocsPerRun(100, func() {
			parsed, err := authority.Parse(host)
			if err != nil {
				t.Fatal(err)
			}
			known.find(parsed)
		}); n != 0 {
			t.Errorf("find(%s) made %v allocations, want 0", host, n)
		}
	}
}

func BenchmarkFind(b *testing.B) {
	for _, n := range []int{1, 100, 10_000} {
		known := many(n)
		hosts := make([]string, 1024)
		for i := range hosts {
			hosts[i] = fmt.Sprintf("t%d.example.com:8080", i*7919%n)
		}
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				host, err := authority.Parse(hosts[i%len(hosts)])
				if err != nil || known.find(host) == nil {
					b.Fatal("not found")
				}
			}
		})
	}
}

// BenchmarkTableApply measures cloning the table and applying one change.
func BenchmarkTableApply(b *testing.B) {
	for _, n := range []int{1, 100, 10_000} {
		known := many(n)
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				next := known.clone()
				next.apply(&proto.Tenant{
					Name: "t0", Made: 1, Version: proto.Version(i + 2), Hosts: []string{"t0.example.com"},
				}, nil)
			}
		})
	}
}

func BenchmarkLimiterAcquire(b *testing.B) {
	for name, limits := range map[string]Limits{"without limits": {}, "refused": {Rate: 1}} {
		b.Run(name, func(b *testing.B) {
			limiter := &Limiter{}
			limiter.SetLimits(limits)
			b.ReportAllocs()
			for b.Loop() {
				if limiter.Acquire(time.Now()) == nil {
					limiter.Release()
				}
			}
		})
	}
}

// BenchmarkMemory reports the memory used per idle tenant.
func BenchmarkMemory(b *testing.B) {
	const n = 10_000
	for b.Loop() {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		known := many(n)
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/n, "bytes/tenant")
		runtime.KeepAlive(known)
	}
}
