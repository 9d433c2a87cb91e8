package reports

import "klatch/proto"

// This file detects an application that never names the user of a session. Such an application looks healthy, but a
// revocation succeeds without logging anyone out.

// manySessions is how many sessions a node creates for a tenant before it reports that none has a user.
const manySessions = 1000

// NoteUser records the user, if any, of a session that was loaded or saved. Loads count because after a restart,
// crawlers may create many sessions before anyone has to log in.
func (t *Tenant) NoteUser(user string) {
	if user != "" && !t.sawUser.Load() { // a store on every read would make the CPUs contend
		t.sawUser.Store(true)
	}
}

// NoteCreation counts a new session. It calls OnNoUsers for the last of manySessions without any user.
func (t *Tenant) NoteCreation() {
	t.created.Add(1)
	if !t.sawUser.Load() && t.creations.Add(1) == manySessions && t.opts.OnNoUsers != nil {
		t.opts.OnNoUsers(proto.TenantName(t.tenant), manySessions)
	}
}
