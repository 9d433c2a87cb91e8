package sessiondb

import "sync/atomic"

// manySessions is how many sessions a node creates for a tenant before it reports that none has a user.
const manySessions = 1000

// userWatch detects an application that never names the user of a session. Such an application looks healthy, but a
// revocation succeeds without logging anyone out. Each tenant has its own watch.
type userWatch struct {
	created atomic.Uint64
	sawUser atomic.Bool
}

// observe records the user, if any, of a session that was loaded or saved. Loads count because after a restart,
// crawlers may create many sessions before anyone has to log in.
func (w *userWatch) observe(user string) {
	if user != "" && !w.sawUser.Load() { // a store on every read would make the CPUs contend
		w.sawUser.Store(true)
	}
}

// countCreation counts a new session. It returns true at most once: for the last of manySessions without any user.
func (w *userWatch) countCreation() bool {
	return !w.sawUser.Load() && w.created.Add(1) == manySessions
}
