package sessiondb

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
)

// Level is the consistency level of a read. The default gives each client monotonic reads across all nodes.
type Level = record.Level

const (
	// Local accepts this node's cached record, which may lack recent writes by other nodes.
	Local = record.Local
	// Latest always reads from the store.
	Latest = record.Latest
)

// LoadOptions configure a read.
type LoadOptions struct {
	// Level is the consistency level.
	Level Level
	// After is the last version the client has seen. At the default level, Load never returns an older one.
	After proto.Version
	// Passive reads, such as polling, do not reset the idle timeout.
	Passive bool
	// ByCookie means that the caller has the session's cookie, unlike an operator. Even a passive read then counts as
	// the visitor's return; see [Draft.FirstVisit].
	ByCookie bool
	// Began is when the request began; see [table.Sessions.Begin]. Default: now.
	Began proto.Version
	// Proof is the result of [Session.Proof] for the request's earlier read, if any. It takes the place of Began.
	Proof string
	// Lazy leaves the attributes compressed. The caller must reserve the memory for those that it reads.
	Lazy bool

	locked bool // the request has a lock token, which only a request that may save gets
	visits bool // the request has the session's cookie, but records its access itself
}

func (o LoadOptions) use() table.Use {
	return table.Use{Passive: o.Passive, ByCookie: o.ByCookie, Proof: o.Proof}
}

// Load returns the session with the given ID. It returns ErrNotFound if the session does not exist or has ended, or a
// store error. ErrNotFound comes with ErrReplaced if a new session would displace the cookie of a recent login.
// After an automatic login, the old ID has a hidden view with the guest's CSRF tokens instead; see rules/late.go.
func (m *Manager) Load(ctx context.Context, id string, opts LoadOptions) (*Session, error) {
	s, err := m.loadInto(ctx, new(Session), id, opts)
	switch {
	case err != nil || !s.view.Hidden || s.view.Record.End.Repeat != nil:
		return s, err
	case s.view.Base.Value.IsReplaced():
		return nil, fmt.Errorf("%w: %w", rules.ErrNotFound, rules.ErrReplaced)
	}
	return nil, rules.ErrNotFound
}

// loadInto is like Load, but fills and returns s, which must be empty. If the session has ended, it returns ErrNotFound
// only to a request that may start a new session. Any other request gets a hidden view; see [Session.Hide].
func (m *Manager) loadInto(ctx context.Context, s *Session, id string, opts LoadOptions) (*Session, error) {
	if !rules.ValidID(id) {
		return nil, rules.ErrNotFound
	}
	ctx, span := tracing.Start(ctx, "load session")
	defer span.End()
	key := m.Key(id)
	now := m.Records.Now()
	began := cmp.Or(opts.Began, m.Sessions.Begin(now))
	want := record.Want{Level: opts.Level, After: opts.After, Arrived: now}
	entry, err := m.Fetch(ctx, key, rules.ParseOrigin(opts.Proof).ID, want)
	if err != nil {
		return nil, err
	}
	if opts.ByCookie || opts.visits {
		entry = m.Sessions.TakeFromTwin(ctx, entry, opts.Proof)
	}
	access := m.Sessions.AccessTo(entry.Value, began, opts.Proof)
	if rules.Forgotten(entry.Value, access, began) {
		_, err := m.Sessions.Expired(ctx, entry.Value, now) // by another clock, the grace period may still last
		return nil, cmp.Or(err, rules.ErrNotFound)
	}
	live := true
	if !entry.Value.IsLive() {
		records, err := m.Sessions.Follow(ctx, entry, opts.Level)
		if err != nil {
			return nil, err
		}
		live = records.IsLive()
	}
	if opts.locked {
		access = max(access, rules.MaySave) // checkLease verifies the token
	}
	late := access == rules.MayRead && !entry.Value.IsLive()
	if live && !late && !opts.Lazy {
		if err := m.Sessions.Expand(ctx, entry.Value); err != nil {
			return nil, err
		}
	}
	m.Sessions.Touches.Note(entry, opts.use(), now)
	s.view = rules.NewView(table.ForRules(entry))
	s.view.Asked = id
	s.view.Access = access
	if !live || late {
		s.Hide()
	}
	if live && late {
		s.view.ShowRepeat()
	}
	s.view.SetOrigin(opts.Proof, rand.Uint64())
	m.Reports.NoteUser(entry.Value.User)
	return s, nil
}
