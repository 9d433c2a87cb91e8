package gorilla

import (
	"runtime"
	"sync"
	"weak"

	"github.com/gorilla/sessions"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
)

// view is the store's own data for one gorilla session in one request: the klatch session, and what the handler has
// seen of it.
type view struct {
	session *sessiondb.Session
	space   string            // the storage space of the session's tenant; Save refuses any other tenant
	seen    map[string][]byte // the encoded values that the handler has loaded or saved, by attribute name
	failed  error             // the load error, if any

	user    string // the logged-in user as of the last load or save; see Store.User
	unbound string // the user in the loaded values, if the node has not recorded that user for the session; see bind

	destroyed bool // this request has deleted the session, so its next save starts a new one
}

func newView(tenant *sessionhttp.Binding, of *sessiondb.Session) *view {
	return &view{session: of, space: tenant.Space, seen: map[string][]byte{}}
}

// views maps each gorilla session to its view, because sessions.Session has no field for store data. An entry lives as
// long as its session. The zero value is ready to use.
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

func (v *views) markDestroyed(of *sessions.Session) {
	if known := v.get(of); known != nil && known.failed == nil {
		known.destroyed = true
	} else {
		v.all.Delete(weak.Make(of))
	}
}
