package reports

import (
	"errors"
	"time"

	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
)

// This file reports the conflicts that rules/validate.go and rules/loss.go find.

// racingMemory is how long after a conflict its tenant is named in the node's status.
const racingMemory = time.Hour

// NoteConflict lists a save that has ended with result or err, if it has lost or won a race. It then completes the
// Result, which is that of the RaceError if err is one. Other packages call it only after
// [rules.Rules.ValidateDecoded].
func (t *Tenant) NoteConflict(route races.Route, result *rules.Result, err error) {
	t.noteConflict(route, races.Overlap{}, result, err)
}

// NoteRace is like NoteConflict, and also looks for the route that has saved first. current is the session's revision
// after the save, or nil.
func (t *Tenant) NoteRace(req *rules.Proposal, current *table.Entry, result *rules.Result, err error) {
	var version proto.Version
	if current != nil {
		version = current.Value.Changed
	}
	t.noteConflict(req.Response.Route, req.Missed(*result, version, err), result, err)
}

// NoteWrite remembers the route of a successful save, in case another request turns out to have overlapped it.
func (t *Tenant) NoteWrite(req *rules.Proposal, p rules.Plan, saved *table.Entry) {
	if len(p.Sessions) > 0 && !p.Quiet && p.Verdict.Outcome != rules.Dropped {
		t.Rivals.Saved(t.tenant, req.View.ID, saved.Value.Changed, req.Response.Route, p.Verdict.Written())
	}
}

func (t *Tenant) noteConflict(route races.Route, missed races.Overlap, result *rules.Result, err error) {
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
	entry.Last = t.now().UTC()
	result.Attribute = races.MaskName(result.Attribute)
	result.Warning = t.conflicts.AddConflict(t.tenant, entry)
	t.Rivals.Search(t.tenant, entry, missed)
	isOwn := route.Framework == races.Go || route.Framework == races.GoAdapter
	if isOwn && t.opts.OnConflict != nil {
		t.opts.OnConflict(proto.TenantName(t.tenant), result.Warning)
	}
}

// Conflicts returns what this node knows about the recent conflicts of the tenant with the given key prefix.
func (l *Log) Conflicts(tenant string) []races.Entry { return l.conflicts.Entries(tenant, l.now()) }

// NoteWait counts and lists an action that has waited for its turn. One that is still busy will wait again.
func (t *Tenant) NoteWait(taken actions.Taken, took time.Duration, granted bool) {
	waits := races.Waits{Seconds: took.Seconds()}
	switch {
	case granted:
		waits.Granted = 1
		t.turnWaits.Observe(took)
	case !taken.Busy:
		waits.GaveUp = 1
		t.futileWaits.Observe(took)
	}
	if taken.Wait.Holder != 0 {
		t.waits.Add(t.tenant, taken.Wait, waits, t.now().UTC())
	}
}

// Waits is like Conflicts for the routes whose actions have waited for turns.
func (l *Log) Waits(tenant string, turns *actions.Turns) []races.Waiting {
	return l.waits.Routes(tenant, l.now(), turns.Name)
}

// Racing returns the names of all tenants that have had a conflict on this node in the last hour.
func (l *Log) Racing() []string {
	tenants := l.conflicts.Tenants(l.now().Add(-racingMemory))
	for i, tenant := range tenants {
		tenants[i] = proto.TenantName(tenant)
	}
	return tenants
}
