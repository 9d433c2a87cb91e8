package config

import (
	"crypto/rand"
	"runtime"
	"testing"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

func TestExpiryTimersStayWithinTheirPart(t *testing.T) {
	c, err := Parse(map[string]string{"memory": "128MiB"})
	if err != nil {
		t.Fatal(err)
	}
	live := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	timers, before := clock.Deadlines[proto.Key]{Limit: c.MaxTimers}, live()
	defer timers.Close()
	for range 3 * c.MaxTimers {
		key := proto.NewKey(proto.DefaultTenant, proto.KindSession, rand.Text()+rand.Text()[:17])
		timers.Set(key, time.Now(), time.Now().Add(time.Hour), func(proto.Key) {})
	}
	if got, want := live()-before, int(c.Memory/timerPart); got > want*5/4 { // a map grows in steps
		t.Errorf("%d timers take %d bytes, want about %d", timers.Len(), got, want)
	}
}

func TestMemoryDeterminesAllSizes(t *testing.T) {
	c, err := Parse(map[string]string{"memory": "512MiB"})
	if err != nil {
		t.Fatal(err)
	}
	got := [...]int64{int64(c.Near.MaxBytes), c.BufferBytes, c.InUseBytes, int64(c.MaxTimers)}
	if want := [...]int64{256 << 20, 64 << 20, 64 << 20, 167_772}; got != want {
		t.Errorf("near cache, buffers, records in use and timers = %d, want %d", got, want)
	}
}

func TestDefaultMemory(t *testing.T) {
	for _, c := range []struct{ machine, limit, want uint64 }{
		{16 << 30, 0, 8 << 30},
		{16 << 30, 1 << 30, 768 << 20},
		{16 << 30, 1 << 20, minMemory},
		{0, 0, 2 << 30},
	} {
		if got := defaultMemory(c.machine, c.limit); got != c.want {
			t.Errorf("defaultMemory(%d, %d) = %d, want %d", c.machine, c.limit, got, c.want)
		}
	}
}

func TestRuntimeMemory(t *testing.T) {
	for _, test := range []struct {
		name, store                  string
		memory, machine, limit, want uint64 // MiB
	}{
		{"small node on another store", "sqlite:db", 64, 8192, 0, 56},
		{"an eighth is less than the code", "sqlite:db", 256, 8192, 0, 208},
		{"small node", "cluster:db", 64, 8192, 0, 224},
		{"small node in a large container", "cluster:db", 64, 8192, 2048, 224},
		{"small container", "cluster:db", 96, 8192, 128, 84},
		{"small machine", "cluster:db", 64, 256, 0, 112},
		{"as shipped", "cluster:db", 1536, 8192, 2048, 1344},
	} {
		c := Config{Store: test.store, Memory: test.memory << 20}
		if got := c.RuntimeMemory(test.machine<<20, test.limit<<20); got != test.want<<20 {
			t.Errorf("%s: RuntimeMemory() = %d MiB, want %d", test.name, got>>20, test.want)
		}
	}
}
