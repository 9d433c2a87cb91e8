package sessiondb

import (
	"errors"
	"time"

	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// This file reports the conflicts that rules/validate.go and rules/loss.go find.

// racingMemory is how long after a conflict its tenant is named in the node's status.
const racingMemory = time.Hour

// NoteConflict lists a save that has ended with result or err, if it has lost or won a race. It then completes the
// Result, which is that of the RaceError if err is one. Other packages call it only after [Manager.ValidateDecoded].
func (m *Manager) NoteConflict(route races.Route, result *rules.Result, err error) {
	m.noteConflict(route, races.Overlap{}, result, err)
}

// noteRace is like NoteConflict, and also looks for the route that has saved first. current is the session's revision
// after the save, or nil.
func (m *Manager) noteRace(req *rules.Proposal, current *storedRevision, result *rules.Result, err error) {
	var version proto.Version
	if current != nil {
		version = current.Value.Changed
	}
	m.noteConflict(req.Response.Route, req.Missed(*result, version, err), result, err)
}

// noteWrite remembers the route of a successful save, in case another request turns out to have overlapped it.
func (m *Manager) noteWrite(req *rules.Proposal, p rules.Plan, saved *storedRevision) {
	if len(p.Sessions) > 0 && !p.Quiet && p.Verdict.Outcome != rules.Dropped {
		m.rivals.Saved(m.tenant, req.View.ID, saved.Value.Changed, req.Response.Route, p.Verdict.Written())
	}
}

func (m *Manager) noteConflict(route races.Route, missed races.Overlap, result *rules.Result, err error) {
	if err != nil {
		lost, ok := errors.AsType[*rules.RaceError](err)
		if !ok || lost.Unlisted {
			return
		}
		result = &lost.Result
	}
	entry := races.Entry{Route: route, Attribute: result.Attribute}
	switch result.Outcome {
	case rules.Saved:
		return
	case rules.Overwritten:
		entry.Overwritten = 1
	case rules.Dropped, rules.Ended:
		entry.Dropped = 1
	case rules.Refused:
		entry.Refused = 1
	}
	entry.Last = m.Now().UTC()
	result.Attribute = races.MaskName(result.Attribute)
	result.Warning = m.conflicts.AddConflict(m.tenant, entry)
	m.rivals.Search(m.tenant, entry, missed)
	if route.Framework == races.Go || route.Framework == races.GoAdapter {
		m.opts.OnConflict(m.TenantName(), result.Warning)
	}
}

// Conflicts returns what this node knows about the recent conflicts of the tenant with the given key prefix.
func (m *Manager) Conflicts(tenant string) []races.Entry { return m.conflicts.Entries(tenant, m.Now()) }

// Rivals returns the search for the first routes of all tenants' conflicts, which the node runs.
func (m *Manager) Rivals() *races.Rivals { return m.rivals }

// noteWait counts and lists an action that has waited for its turn. One that is still busy will wait again.
func (m *Manager) noteWait(taken actions.Taken, took time.Duration, granted bool) {
	waits := races.Waits{Seconds: took.Seconds()}
	switch {
	case granted:
		waits.Granted = 1
		m.turnWaits.Observe(took)
	case !taken.Busy:
		waits.GaveUp = 1
		m.futileWaits.Observe(took)
	}
	if taken.Wait.Holder != 0 {
		m.waits.Add(m.tenant, taken.Wait, waits, m.Now().UTC())
	}
}

// Waits is like Conflicts for the routes whose actions have waited for turns.
func (m *Manager) Waits(tenant string) []races.Waiting {
	return m.waits.Routes(tenant, m.Now(), m.turns.Name)
}

// Racing returns the names of all tenants that have had a conflict on this node in the last hour.
func (m *Manager) Racing() []string {
	tenants := m.conflicts.Tenants(m.Now().Add(-racingMemory))
	for i, tenant := range tenants {
		tenants[i] = proto.TenantName(tenant)
	}
	return tenants
}
