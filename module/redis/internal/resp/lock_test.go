package resp

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// session_destroy unlocks, and then deletes. Wherever the delete falls in the next request, the user stays logged out.
func TestPHPLogoutIsNotUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		logout, next := connect(t, server), connect(t, server)
		for i := range 10 {
			deleteAt, selects := i%5, i >= 5
			logout.expect("setex php 100 anna", "+OK")
			session := "new"
			for at, step := range []func(){
				func() { next.expect("set php_LOCK web|2 nx px 5000", "+OK") },
				func() {
					if read := next.roundTrip("get", "php"); read != nil {
						session = *read
					}
				},
				func() { next.expect("get php_LOCK", "$5 | web|2") },
				func() { next.expect("setex php 100 "+session, "+OK") },
				func() { next.expect("del php_LOCK", ":1") },
			} {
				if at == deleteAt {
					logout.expect("del php", ":1")
				}
				if selects {
					next.expect("select 0", "+OK")
				}
				step()
			}
			if session == "new" {
				logout.expect("get php", "$3 | new")
			} else {
				logout.expect("exists php", ":0")
			}
		}
	})
}

func TestPHPLockKeepsOtherSaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		c, other := connect(t, server), connect(t, server)
		database := 0
		for name, between := range map[string]func(){
			"expiry": func() { time.Sleep(2 * time.Second) },
			"old expiry": func() { // the store has removed the record
				time.Sleep(time.Hour)
				for _, each := range []*testClient{c, other} {
					_ = each.net.SetDeadline(time.Now().Add(time.Minute))
				}
			},
			"own delete": func() { c.expect("del php", ":1") },
			"unlock":     func() { c.expect("del php_LOCK", ":1"); other.expect("del php", ":1") },
			"other database": func() {
				database++
				c.expect(fmt.Sprint("select ", database), "+OK")
				other.expect(fmt.Sprint("select ", database), "+OK")
			},
			"reread": func() { other.expect("del php", ":1"); c.expect("get php", "$-1") },
		} {
			other.roundTrip("del", "php_LOCK")
			other.expect("setex php 1 old", "+OK")
			c.expect("set php_LOCK web|2 nx px 5000", "+OK")
			c.expect("get php", "$3 | old")
			between()
			c.expect("setex php 100 new", "+OK")
			if got := other.roundTrip("get", "php"); got == nil || *got != "new" {
				t.Errorf("after %s: the save was dropped", name)
			}
		}
	})
}
