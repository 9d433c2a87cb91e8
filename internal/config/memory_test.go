package config

import "testing"

func TestMemoryDeterminesAllSizes(t *testing.T) {
	c, err := Parse(map[string]string{"memory": "512MiB"})
	if err != nil {
		t.Fatal(err)
	}
	got := [...]int64{int64(c.Near.MaxBytes), int64(c.Cache.MaxBytes), c.BufferBytes, int64(c.MaxTimers)}
	if want := [...]int64{128 << 20, 128 << 20, 64 << 20, 83_886}; got != want {
		t.Errorf("near cache, HTTP cache, buffers and timers = %d, want %d", got, want)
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
