package resp

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/tenant"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
	"klatch/store/memory"
)

func expectCounts(t *testing.T, c *Counts, ok, failed, limited uint64) {
	t.Helper()
	got := [...]uint64{c.OK.Load(), c.Failed.Load(), c.Limited.Load(), c.Latency.Read().Count}
	if want := [...]uint64{ok, failed, limited, ok + failed + limited}; got != want {
		t.Errorf("ok, failed, limited, timed: got %v, want %v", got, want)
	}
}

func TestUsageIsPerTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counts := map[string]*Counts{"t": {}, "shop": {}}
		limiters := map[string]*tenant.Limiter{"shop": {}}
		limiters["shop"].SetLimits(tenant.Limits{Rate: 2})
		c := connect(t, start(t, "", func(o *Options) {
			shop := o.Values.Tenant("shop")
			o.Login = func(string, string, string) Grant {
				return func() *keyspace.Manager { return shop }
			}
			o.Tenant = func(space string) (*Counts, *tenant.Limiter) { return counts[space], limiters[space] }
		}))
		over := "-" + string(errRate)

		// An admitted pipeline runs in full.
		c.expect("get a; auth shop x; incr a; incr a; incr a", "$-1 | +OK | :1 | :2 | :3")
		c.expect("incr a; keys *; ping; select 0", over+" | "+over+" | +PONG | +OK")
		c.expect("multi; incr a; exec", "+OK | "+over+" | -"+string(errAborted))
		limiters["shop"].SetLimits(tenant.Limits{})
		c.expect("get a", "$1 | 3")

		expectCounts(t, counts["t"], 2, 0, 0)
		expectCounts(t, counts["shop"], 8, 0, 3)
	})
}

func TestLogoutsHaveTheirOwnRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t", Protected: []string{"sess:*"}})
		if err != nil {
			t.Fatal(err)
		}
		defer values.Close()
		var limiter tenant.Limiter
		limiter.SetLimits(tenant.Limits{Rate: 1})
		c := connect(t, start(t, "", func(o *Options) {
			o.Values = values
			o.Tenant = func(string) (*Counts, *tenant.Limiter) { return nil, &limiter }
		}))
		over := "-" + string(errRate)
		c.expect("del sess:a", ":0") // leaves the ordinary limit alone
		c.expect("mset sess:a 1 sess:b 1 sess:c 1", "+OK")
		c.expect("del cache", over)
		c.expect("get cache; unlink sess:a; get cache", over+" | :1 | "+over)
		c.expect("multi; del sess:b; srem index b; exec", "+OK | +QUEUED | +QUEUED | *2 | :1 | :0")
		c.expect("getdel sess:c", "$1 | 1")
		c.expect("del sess:a; set cache 1", ":0 | "+over) // a logout admits no other command
		for range 94 {
			c.expect("del sess:a", ":0")
		}
		c.expect("del sess:a", over)

		// Once their own limit is used up, the deletes of an ordinary pipeline add no debt to it.
		time.Sleep(time.Second)
		for limiter.Logouts().Allow() {
		}
		c.expect("set cache 1; del sess:a; del sess:a", "+OK | :0 | :0")
		time.Sleep(15 * time.Millisecond)
		c.expect("del sess:a", ":0")
	})
}

func TestUsageCountsStoreErrorAsFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer values.Close()
		var counts Counts
		c := connect(t, start(t, "", func(o *Options) {
			o.Values, o.Tenant = values, func(string) (*Counts, *tenant.Limiter) { return &counts, nil }
		}))
		c.expect("set a x; incr a", "+OK | -"+string(errNotInteger))
		s.Close()
		if _, err := c.net.Write([]byte("get b\r\n")); err != nil {
			t.Fatal(err)
		}
		if _, err := c.replies.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		expectCounts(t, &counts, 2, 1, 0)
	})
}
