package gorilla

import (
	"runtime"
	"sync"
	"weak"

	"github.com/gorilla/sessions"

	"klatch/internal/session"
)

// view is the klatch session behind a session of gorilla.
type view struct {
	session *session.Session
	seen    map[string][]byte // the encoded values that the handler has loaded or saved, by attribute name
	failed  error             // error of the load, if it failed
}

func newView(of *session.Session) *view { return &view{session: of, seen: map[string][]byte{}} }

// views maps each gorilla session to its view. The map is needed because sessions.Session has no field for the view. The zero
// value is ready to use.
type views struct {
	all sync.Map // the keys are weak.Pointer[sessions.Session], the values are *view
}

func (v *views) get(of *sessions.Session) *view {
	known, _ := v.all.Load(weak.Make(of))
	found, _ := known.(*view)
	return found
}

func (v *views) put(of *sessions.Session, now *view) {
	key := weak.Make(of)
	if _, known := v.all.Swap(key, now); !known {
		runtime.AddCleanup(of, func(key weak.Pointer[sessions.Session]) { v.all.Delete(key) }, key)
	}
}

func (v *views) forget(of *sessions.Session) { v.all.Delete(weak.Make(of)) }
