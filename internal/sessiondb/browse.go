package sessiondb

import (
	"context"
	"slices"
	"strings"
	"time"

	"klatch/internal/record"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
	"klatch/store"
)

// Filter selects sessions. A session must match all fields that are set.
type Filter struct {
	IDPrefix       string
	User           string
	MinAge, MaxAge time.Duration // time since creation
	MinBytes       int           // see Summary.Bytes
}

func (f Filter) matches(s Summary, now time.Time) bool {
	age := now.Sub(s.Created)
	return strings.HasPrefix(s.ID, f.IDPrefix) && (f.User == "" || s.User == f.User) && s.Bytes >= f.MinBytes &&
		(f.MinAge == 0 || age >= f.MinAge) && (f.MaxAge == 0 || age <= f.MaxAge)
}

// Summary describes a live session without its attributes.
type Summary struct {
	// ID identifies the session to [Manager.Load] and [Manager.Delete]. It is a hash of the [Secret], so it cannot
	// be used to log in.
	ID    string
	User  string // empty if no user is logged in
	Label string // see Device; set only in a listing by user
	Route string // the node that last saved the session

	Application string // empty if the session has none

	Created    time.Time
	LastAccess time.Time // as stored, so it may lag by a tenth of the idle timeout
	Expires    time.Time // if left idle; zero means never

	Bytes int // size of the stored record

	userEpoch uint64
}

// Browse returns a page of the live sessions that match filter, ordered by ID. It does not count as an access. With
// Filter.User it reads only that user's sessions, on any store. See [pager.List] for the guarantees and errors.
func (m *Manager) Browse(ctx context.Context, filter Filter, paging pager.Paging) (pager.Page[Summary], error) {
	now := m.records.Now()
	epoch, err := m.sessions.epochs.get(ctx, m.tenant)
	if err != nil {
		return pager.Page[Summary]{}, err
	}
	labels := map[string]string{}
	pick := func(found pager.Listed[*rules.Revision]) (Summary, bool) {
		r := found.Value
		expires, _ := r.Deadline()
		s := Summary{
			ID: found.Key.ID, User: r.User, Label: labels[found.Key.ID], Route: r.Route,
			Created: r.Created, LastAccess: r.LastAccess, Expires: expires,
			Application: r.Application.String(), Bytes: found.Bytes, userEpoch: r.UserEpoch,
		}
		return s, r.IsListed(m.application, epoch) && filter.matches(s, now)
	}
	prefix := pager.Prefix(m.tenant, proto.KindSession, filter.IDPrefix)
	var page pager.Page[Summary]
	if filter.User == "" {
		page, err = pager.List(ctx, m.sessions.table, prefix, paging, pick)
	} else {
		var ids []string
		err = m.Users().readEach(ctx, []string{filter.User}, func(_ string, user *rules.User) {
			for _, listed := range user.Sessions {
				ids = append(ids, listed.ID)
				labels[listed.ID] = listed.Label
			}
		})
		if err == nil {
			page, err = pager.ListIDs(ctx, m.sessions.table, prefix, ids, paging, pick)
		}
	}
	if err == nil {
		page.Items, err = m.Users().withoutRevoked(ctx, page.Items)
	}
	return page, err
}

// UserSummary describes a user who has live sessions.
type UserSummary struct {
	Name       string
	Sessions   int
	LoggedIn   time.Time // the latest login of those sessions
	LastAccess time.Time // the latest [Summary.LastAccess]
}

// Browse returns a page of the users who have live sessions and whose names start with prefix, ordered by their keys.
// It reads only those users and their sessions, and does not count as an access. See [pager.Prefix] for very long
// names, and [pager.List] for the guarantees and errors.
func (u UserIndex) Browse(ctx context.Context, prefix string, paging pager.Paging) (pager.Page[UserSummary], error) {
	epoch, err := u.sessions.epochs.get(ctx, u.tenant)
	if err != nil {
		return pager.Page[UserSummary]{}, err
	}
	pick := func(user pager.Listed[*rules.User], follow pager.Follow) (UserSummary, bool) {
		s := u.summarize(user, epoch, follow)
		return s, s.Sessions > 0 && strings.HasPrefix(s.Name, prefix)
	}
	return pager.ListIndex(ctx, u.users.table, pager.Prefix(u.tenant, proto.KindUser, prefix), paging, pick)
}

// summarize reads a user's sessions. The user's record is not enough: it also lists sessions that have ended, and its
// key may have only a hash of the name.
func (u UserIndex) summarize(user pager.Listed[*rules.User], epoch proto.Version, follow pager.Follow) (s UserSummary) {
	keys := make([]proto.Key, len(user.Value.Sessions))
	for i, listed := range user.Value.Sessions {
		keys[i] = rules.SessionKey(u.tenant, listed.ID)
	}
	follow(keys, func(key proto.Key, stored store.Record) {
		if stored.CAS == store.Absent {
			return
		}
		r, live := u.sessions.table.DecodeLive(key, stored.Value)
		if !live || !r.IsListed(u.application, epoch) || r.UserKey() != user.Key ||
			user.Value.RevokesSession(r.Session) {
			return
		}
		s.Name = r.User
		s.Sessions++
		if r.LoggedIn().After(s.LoggedIn) {
			s.LoggedIn = r.LoggedIn()
		}
		if r.LastAccess.After(s.LastAccess) {
			s.LastAccess = r.LastAccess
		}
	})
	return s
}

// withoutRevoked removes the sessions that LogoutUser has revoked but not yet deleted.
func (u UserIndex) withoutRevoked(ctx context.Context, sessions []Summary) ([]Summary, error) {
	var names []string
	for _, s := range sessions {
		if s.User != "" {
			names = append(names, s.User)
		}
	}
	slices.Sort(names)
	err := u.readEach(ctx, slices.Compact(names), func(name string, user *rules.User) {
		sessions = slices.DeleteFunc(sessions, func(s Summary) bool {
			return s.User == name && user.Revokes(s.Application, s.userEpoch)
		})
	})
	return sessions, err
}

// readEach calls visit for each of the distinct users. It bypasses the cache.
func (u UserIndex) readEach(ctx context.Context, names []string, visit func(name string, user *rules.User)) error {
	keys, nameOf := make([]proto.Key, len(names)), make(map[proto.Key]string, len(names))
	for i, name := range names {
		keys[i] = u.key(name)
		nameOf[keys[i]] = name
	}
	return pager.ReadEach(ctx, u.users.records.Store, keys, func(key proto.Key, stored store.Record) error {
		if stored.CAS == store.Absent {
			visit(nameOf[key], rules.LostUser())
			return nil
		}
		user, err := u.users.table.Decode(key, stored.Value)
		if err == nil {
			visit(nameOf[key], user)
		}
		return err
	})
}

// List calls visit for every live session in unspecified order, stopping at the first error, which it returns. It scans
// the whole store and skips corrupt records. It returns errors.ErrUnsupported if the store does not support listing.
func (m *Manager) List(ctx context.Context, visit func(*Session) error) error {
	epoch, err := m.sessions.epochs.get(ctx, m.tenant)
	if err != nil {
		return err
	}
	pick := func(found pager.Listed[*rules.Revision]) (*storedRevision, bool) {
		return &storedRevision{Value: found.Value, CAS: found.CAS}, found.Value.IsListed(m.application, epoch)
	}
	ctx = store.WithSharedScan(ctx, &store.SharedScan{Through: m.key("")})
	for paging := (pager.Paging{Limit: pager.MaxLimit}); ; {
		page, err := pager.List(ctx, m.sessions.table, m.key(""), paging, pick)
		if err != nil {
			return err
		}
		for i, found := range page.Items {
			// A page is bounded by its stored size, so let each session be freed before the next is expanded.
			page.Items[i] = nil
			revoker, err := m.sessions.users.revoker(ctx, found.Value, record.Want{Level: Latest})
			if err == nil && revoker == nil && found.Value.Attributes.Expand() == nil {
				err = visit(view(found))
			}
			if err != nil {
				return err
			}
		}
		if page.Next == "" {
			return nil
		}
		paging.Cursor = page.Next
	}
}
