package preauth

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type testConn struct {
	net.Conn
	closed atomic.Bool
}

func (c *testConn) Close() error {
	c.closed.Store(true)
	return nil
}

func TestLimitAdmitsBurstWithoutClosingAny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit, burst := New(4, time.Second), make([]testConn, 100)
		for i := range burst {
			limit.Add(&burst[i])
			time.AfterFunc(900*time.Millisecond, func() { limit.Remove(&burst[i]) })
		}
		for i := range burst {
			if burst[i].closed.Load() {
				t.Errorf("connection %d was closed, although it authenticated within the grace period", i)
			}
		}
	})
}

func TestLimitClosesOldestAfterGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit, conns, began := New(2, time.Second), make([]testConn, 4), time.Now()
		limit.Add(&conns[0])
		limit.Remove(&conns[0])
		for i := 1; i < len(conns); i++ {
			limit.Add(&conns[i])
		}
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("Add at the limit waited %v, want 1s", waited)
		}
		for i, want := range []bool{false, true, false, false} {
			if got := conns[i].closed.Load(); got != want {
				t.Errorf("connection %d closed = %t, want %t", i, got, want)
			}
		}
	})
}
