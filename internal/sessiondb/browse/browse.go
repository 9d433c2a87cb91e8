// Package browse lists sessions and users page by page, for operators. A listing does not count as an access.
package browse

import (
	"context"
	"slices"
	"strings"
	"time"

	"klatch/internal/record"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
	"klatch/store"
)

// Browser lists what a scope sees. It is passed by value, and is safe for concurrent use.
type Browser struct{ table.Scope }

// Of returns the Browser of a scope.
func Of(scope table.Scope) Browser { return Browser{scope} }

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
	// ID identifies the session to the Load and Delete of a manager. It is a hash of the secret, so it cannot
	// be used to log in.
	ID    string
	User  string // empty if no user is logged in
	Label string // see users.Device; set only in a listing by user
	Route string // the node that last saved the session

	Application string // empty if the session has none

	Created    time.Time
	LastAccess time.Time // as stored, so it may lag by a tenth of the idle timeout
	Expires    time.Time // if left idle; zero means never

	Bytes int // size of the stored record

	userEpoch uint64
}

// Page returns a page of the live sessions that match filter, ordered by ID. It does not count as an access. With
// Filter.User it reads only that user's sessions, on any store. See [pager.List] for the guarantees and errors.
func (b Browser) Page(ctx context.Context, filter Filter, paging pager.Paging) (pager.Page[Summary], error) {
	now := b.Records.Now()
	epoch, err := b.Sessions.Epochs.Get(ctx, b.Tenant)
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
		return s, r.IsListed(b.Application, epoch) && filter.matches(s, now)
	}
	prefix := pager.Prefix(b.Tenant, proto.KindSession, filter.IDPrefix)
	var page pager.Page[Summary]
	if filter.User == "" {
		page, err = pager.List(ctx, b.Sessions.Handle, prefix, paging, pick)
	} else {
		var ids []string
		err = b.readEach(ctx, []string{filter.User}, func(_ string, user *rules.User) {
			for _, listed := range user.Sessions {
				ids = append(ids, listed.ID)
				labels[listed.ID] = listed.Label
			}
		})
		if err == nil {
			page, err = pager.ListIDs(ctx, b.Sessions.Handle, prefix, ids, paging, pick)
		}
	}
	if err == nil {
		page.Items, err = b.withoutRevoked(ctx, page.Items)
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

// Users returns a page of the users who have live sessions and whose names start with prefix, ordered by their keys.
// It reads only those users and their sessions, and does not count as an access. See [pager.Prefix] for very long
// names, and [pager.List] for the guarantees and errors.
func (b Browser) Users(ctx context.Context, prefix string, paging pager.Paging) (pager.Page[UserSummary], error) {
	epoch, err := b.Sessions.Epochs.Get(ctx, b.Tenant)
	if err != nil {
		return pager.Page[UserSummary]{}, err
	}
	pick := func(user pager.Listed[*rules.User], follow pager.Follow) (UserSummary, bool) {
		s := b.summarize(user, epoch, follow)
		return s, s.Sessions > 0 && strings.HasPrefix(s.Name, prefix)
	}
	return pager.ListIndex(ctx, b.Sessions.Users.Handle, pager.Prefix(b.Tenant, proto.KindUser, prefix), paging, pick)
}

// summarize reads a user's sessions. The user's record is not enough: it also lists sessions that have ended, and its
// key may have only a hash of the name.
func (b Browser) summarize(user pager.Listed[*rules.User], epoch proto.Version, follow pager.Follow) (s UserSummary) {
	keys := make([]proto.Key, len(user.Value.Sessions))
	for i, listed := range user.Value.Sessions {
		keys[i] = b.Key(listed.ID)
	}
	follow(keys, func(key proto.Key, stored store.Record) {
		if stored.CAS == store.Absent {
			return
		}
		r, live := b.Sessions.Handle.DecodeLive(key, stored.Value)
		if !live || !r.IsListed(b.Application, epoch) || r.UserKey() != user.Key ||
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
func (b Browser) withoutRevoked(ctx context.Context, sessions []Summary) ([]Summary, error) {
	var names []string
	for _, s := range sessions {
		if s.User != "" {
			names = append(names, s.User)
		}
	}
	slices.Sort(names)
	err := b.readEach(ctx, slices.Compact(names), func(name string, user *rules.User) {
		sessions = slices.DeleteFunc(sessions, func(s Summary) bool {
			return s.User == name && user.Revokes(s.Application, s.userEpoch)
		})
	})
	return sessions, err
}

// readEach calls visit for each of the distinct users. It bypasses the cache.
func (b Browser) readEach(ctx context.Context, names []string, visit func(name string, user *rules.User)) error {
	keys, nameOf := make([]proto.Key, len(names)), make(map[proto.Key]string, len(names))
	for i, name := range names {
		keys[i] = b.UserKey(name)
		nameOf[keys[i]] = name
	}
	return pager.ReadEach(ctx, b.Records.Store, keys, func(key proto.Key, stored store.Record) error {
		if stored.CAS == store.Absent {
			visit(nameOf[key], rules.LostUser())
			return nil
		}
		user, err := b.Sessions.Users.Handle.Decode(key, stored.Value)
		if err == nil {
			visit(nameOf[key], user)
		}
		return err
	})
}

// List calls visit for every live session in unspecified order, stopping at the first error, which it returns. It scans
// the whole store and skips corrupt records. It returns errors.ErrUnsupported if the store does not support listing.
func (b Browser) List(ctx context.Context, visit func(*table.Entry) error) error {
	epoch, err := b.Sessions.Epochs.Get(ctx, b.Tenant)
	if err != nil {
		return err
	}
	pick := func(found pager.Listed[*rules.Revision]) (*table.Entry, bool) {
		return &table.Entry{Value: found.Value, CAS: found.CAS}, found.Value.IsListed(b.Application, epoch)
	}
	ctx = store.WithSharedScan(ctx, &store.SharedScan{Through: b.Key("")})
	for paging := (pager.Paging{Limit: pager.MaxLimit}); ; {
		page, err := pager.List(ctx, b.Sessions.Handle, b.Key(""), paging, pick)
		if err != nil {
			return err
		}
		for i, found := range page.Items {
			// A page is bounded by its stored size, so let each session be freed before the next is expanded.
			page.Items[i] = nil
			revoker, err := b.Sessions.Users.Revoker(ctx, found.Value, record.Want{Level: record.Latest})
			if err == nil && revoker == nil && found.Value.Attributes.Expand() == nil {
				err = visit(found)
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
