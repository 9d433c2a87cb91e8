package gorilla

import (
	"runtime"
	"testing"
	"time"

	"github.com/gorilla/sessions"
)

func TestViewsDropCollectedSessions(t *testing.T) {
	var all views
	held, known := sessions.NewSession(nil, "held"), &view{}
	all.put(held, known)
	for range 100 {
		all.put(sessions.NewSession(nil, "dropped"), &view{})
	}
	count := func() (n int) {
		all.all.Range(func(any, any) bool { n++; return true })
		return n
	}
	for deadline := time.Now().Add(10 * time.Second); count() > 1 && time.Now().Before(deadline); {
		runtime.GC()
		time.Sleep(time.Millisecond)
	}
	if n := count(); n != 1 || all.get(held) != known {
		t.Errorf("got %d views after GC, want only that of the live session", n)
	}
}
