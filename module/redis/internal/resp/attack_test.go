package resp

import (
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"klatch/internal/testkit"
	"klatch/module/redis/internal/keyspace"
)

// refused sends a command and expects an error reply that contains want.
func (c *testClient) refused(command, want string) {
	c.t.Helper()
	if _, err := io.WriteString(c.net, command+"\r\n"); err != nil {
		c.t.Fatal(err)
	}
	if got, err := c.replies.ReadString('\n'); err != nil || got[0] != '-' || !strings.Contains(got, want) {
		c.t.Fatalf("%.80s: got %.200q, %v, want an error with %q", command, got, err, want)
	}
}

// withTenants grants each user the tenant of the same name, until revoked is set.
func withTenants(revoked *atomic.Bool) func(*Options) {
	return func(o *Options) {
		all := o.Values
		o.Login = func(_, name, _ string) Grant {
			return func() *keyspace.Manager {
				if revoked.Load() {
					return nil
				}
				return all.Tenant(name)
			}
		}
	}
}

func TestConnectionClosesOnTokenRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revoked atomic.Bool
		c := connect(t, start(t, "x", withTenants(&revoked)))
		c.expect("auth a x; set k 1", "+OK | +OK")
		revoked.Store(true)
		_, _ = io.WriteString(c.net, "get k\r\n")
		if got, err := c.replies.ReadString('\n'); err != io.EOF {
			t.Errorf("read %q, %v; want EOF", got, err)
		}
	})
}

func TestScriptsDoNotReachOtherTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, "x", withTenants(new(atomic.Bool))))
		c.expect("auth a x; eval 'return 1' 0; auth b x", "+OK | :1 | +OK")
		c.refused("evalsha "+hashOf([]byte("return 1"))+" 0", "NOSCRIPT")
		for _, shared := range []string{"''", "1", "true", "type", "cjson.null"} {
			c.refused(`eval "setmetatable(`+shared+`, {})" 0`, "table expected")
		}
	})
}

func TestCommandsBoundMemoryAndTime(t *testing.T) {
	testkit.Integration(t)
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect("setrange big 1000000 x", ":1000001")
		c.expect("multi; mget"+strings.Repeat(" big", 300), "+OK | +QUEUED")
		c.refused("exec", "request fewer keys")
		c.refused(`eval "local t={} for i=1,300 do t[i]=redis.call('get','big') end" 0`, "too much memory")
		c.refused(`eval "for i=1,300 do redis.call('setrange',i,1000000,'x') end" 0`, "one transaction may write")
		c.refused("incrbyfloat f 1e-200000", "not a valid float")
	})
}

func TestLargeOffsetIsRefusedBeforeAllocating(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect("setrange k 1048575 x", ":1048576") // exactly the limit
		const command = "setrange k 60000000 x"
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.refused(command, "maximum allowed size")
		runtime.ReadMemStats(&after)
		if got, most := after.TotalAlloc-before.TotalAlloc, uint64(30<<20); got > most {
			t.Errorf("%s allocated %d bytes, want at most %d", command, got, most)
		}
	})
}

func TestClientAttributesAreValidated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		for _, command := range []string{"client setname ", "hello 3 setname "} {
			c.refused(command+`"a\nid=1"`, "-ERR Client names cannot contain spaces")
			c.refused(command+strings.Repeat("x", maxClientName+1), string(errLongName))
		}
		c.expect("client getname", "$-1")
		c.refused("client setinfo lib-name 'a b'", "-ERR lib-name cannot contain spaces")
	})
}
