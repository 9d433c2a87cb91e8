// Package users lists, limits and revokes the sessions of each user. See rules/user.go for how.
package users

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

const (
	maxUserBytes  = 256
	maxLabelBytes = 256
	// DefaultLimit is the default of the setting session.per-user.
	DefaultLimit = 1000
	// MaxLimit caps that setting, because a single record lists all of a user's sessions.
	MaxLimit = 10_000
	// checkedPerLogin is how many listed sessions a login checks for expiry. Each login adds one entry and prunes up to
	// four, so expired sessions do not accumulate.
	checkedPerLogin = 4
	// MaxChecking limits the concurrent operations with which a login checks or evicts sessions.
	MaxChecking = 64
)

// Index maps each user of a tenant to that user's sessions. It is passed by value, and is safe for concurrent use.
type Index struct{ table.Scope }

// Of returns the users of a scope.
func Of(scope table.Scope) Index { return Index{scope} }

// Device is one live session of a user.
type Device struct {
	ID         string
	Label      string
	LoggedIn   time.Time // when the user logged in
	LastAccess time.Time // may lag by a tenth of the idle timeout
	Route      string    // the node that last saved the session

	Application string // empty if the session has none
}

// Devices returns a user's live sessions, oldest first, and prunes expired ones from the list.
func (u Index) Devices(ctx context.Context, name string) ([]Device, error) {
	known, err := u.Sessions.Users.Get(ctx, u.UserKey(name), record.Want{Level: record.Latest})
	if err != nil {
		return nil, err
	}
	devices := []Device{}
	var dead []string
	for _, listed := range known.Value.Sessions {
		if listed.IsToken || !rules.Reaches(u.Application.Name(), listed.Application) {
			continue
		}
		entry, err := u.read(ctx, listed)
		device := Device{ID: listed.ID, Label: listed.Label, LoggedIn: listed.Bound, LastAccess: listed.Bound}
		switch {
		case errors.Is(err, rules.ErrCorrupt): // one corrupt session must not hide the others
			devices = append(devices, device)
		case errors.Is(err, rules.ErrNotFound):
			dead = append(dead, listed.ID)
		case err != nil:
			return nil, err
		case entry.Value.IsLive() && u.Application.Sees(entry.Value.Session): // a rotation may just have ended the ID
			device.Application = entry.Value.Application.String()
			device.LastAccess = entry.Value.LastTouch()
			device.Route = entry.Value.Route
			devices = append(devices, device)
		}
	}
	return devices, u.Sessions.Users.Unlist(ctx, u.UserKey(name), dead...)
}

// LogoutUser revokes a user's sessions and remember tokens across the cluster with a single write, which no quota
// refuses. It spares only those of other applications. For an unknown user it writes nothing. Later logins are not
// affected. LogoutUser waits up to one second for all live nodes to confirm, and returns the names of those that did
// not; see sessiondb.Manager.Delete.
func (u Index) LogoutUser(ctx context.Context, name string) (unconfirmed []string, err error) {
	return u.LogoutUserFor(ctx, name, "")
}

// LogoutUserFor is like LogoutUser on behalf of the request with the given proof. Of the requests that have read the
// user, only that one can log in again.
func (u Index) LogoutUserFor(ctx context.Context, name, proof string) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(monitor.ForLogout(ctx))
	defer cancel()
	var ended []proto.UserSession
	var before *rules.User
	var after *proto.User
	attempts := 0
	place := u.Sessions.Users.Writers.AwaitUrgent(ctx, u.UserKey(name))
	version, err := u.Sessions.Users.Update(ctx, u.UserKey(name), place, func(old *rules.User) *proto.User {
		ended = append(ended, old.Sessions...) // append, because an earlier attempt may have been applied
		before = old
		attempts++
		// A thief could keep the user's record changing, so that the revocation loses every compare-and-swap. Give up,
		// and delete the record instead.
		if attempts > table.StarvedAfter {
			return nil
		}
		after = u.Sessions.Rules().LogoutUser(old, name, u.Application, proof)
		return after
	})
	if errors.Is(err, store.ErrNoSpace) || err == nil && attempts > table.StarvedAfter {
		version = 0
		after = nil
		err = u.Sessions.Users.Erase(ctx, u.UserKey(name)) // a missing record also revokes all sessions
	}
	place.End()
	if err != nil {
		return nil, err
	}
	u.Sessions.AnnounceRevocation(u.UserKey(name), before, after)
	u.ClearLater(name, ended)
	revoked := proto.Invalidate{Key: u.UserKey(name), Version: version, Dead: version == 0}
	return u.Records.Confirm(ctx, revoked), nil
}

// LogoutUserIn is like LogoutUserFor, and also revokes the user's sessions in the other applications. That takes a
// write for each. It returns ErrInvalid, and revokes nothing, if one of their names is invalid.
func (u Index) LogoutUserIn(
	ctx context.Context, name, proof string, others []string,
) (unconfirmed []string, err error) {
	if len(others) > rules.MaxRevocations {
		return nil, fmt.Errorf("%w: %d applications, at most %d are allowed",
			rules.ErrInvalid, len(others), rules.MaxRevocations)
	}
	var indexes []Index
	for _, other := range others {
		index := u
		if index.Application, err = rules.NewApplication(other); err != nil {
			return nil, err
		}
		if other != u.Application.Name() {
			indexes = append(indexes, index)
		}
	}
	// The caller's own application comes last, because only the latest revocation can let the caller log in again.
	for _, index := range append(indexes, u) {
		nodes, err := index.LogoutUserFor(ctx, name, proof)
		if err != nil {
			return nil, err
		}
		unconfirmed = append(unconfirmed, nodes...)
	}
	slices.Sort(unconfirmed)
	return slices.Compact(unconfirmed), nil
}

// ClearLater ends revoked sessions in the background by reading them, which publishes their events. It is best effort.
// A missed session is still invalid, and is removed on its next read or when it expires.
func (u Index) ClearLater(name string, ended []proto.UserSession) {
	u.Sessions.Wakeups.Wake(u.UserKey(name))
	u.Sessions.Cleanups.Try(table.BulkTimeout, func(ctx context.Context) {
		ctx = monitor.WithLane(ctx, monitor.BackgroundLane)
		for _, s := range ended {
			if u.Sessions.Stopping.Err() != nil {
				return
			}
			if _, err := u.read(ctx, s); errors.Is(err, store.ErrUnavailable) {
				return
			}
		}
	})
}

// FindDead returns the IDs of the listed sessions that have ended. One that cannot be read counts as live.
func (u Index) FindDead(ctx context.Context, listed []proto.UserSession) []string {
	dead := make([]string, len(listed))
	var reads errgroup.Group
	reads.SetLimit(MaxChecking)
	for i, s := range listed {
		reads.Go(func() error {
			if _, err := u.read(ctx, s); errors.Is(err, rules.ErrNotFound) {
				dead[i] = s.ID
			}
			return nil
		})
	}
	_ = reads.Wait() // always nil
	return slices.DeleteFunc(dead, func(id string) bool { return id == "" })
}

// Choose returns the IDs of the sessions that e deletes. Usually it reads only those, and the ones that it spares.
func (u Index) Choose(ctx context.Context, e rules.Eviction) []string {
	count := len(e.Candidates) - e.Spare
	var chosen []string
	for i, id := range e.Candidates {
		if len(chosen) == count {
			break
		}
		if i >= e.Spare || !u.isInUse(ctx, id) {
			chosen = append(chosen, id)
		}
	}
	return chosen
}

// isInUse reports whether a session is known to have been used since its login.
func (u Index) isInUse(ctx context.Context, id string) bool {
	entry, err := u.read(ctx, proto.UserSession{ID: id})
	return err == nil && entry.Value.UsedSinceLogin()
}

// PruneLater checks a few of a user's sessions in the background, and unlists those that have ended.
func (u Index) PruneLater(name string, listed []proto.UserSession) {
	if len(listed) == 0 {
		return
	}
	u.Sessions.Cleanups.Try(record.WriteTimeout, func(ctx context.Context) {
		sample := listed[:min(len(listed), checkedPerLogin)]
		for i := range sample { // the first steps of a Fisher-Yates shuffle
			j := i + rand.N(len(listed)-i)
			listed[i], listed[j] = listed[j], listed[i]
		}
		// On failure, a later login prunes them.
		_ = u.Sessions.Users.Unlist(ctx, u.UserKey(name), u.FindDead(ctx, sample)...)
	})
}

// Get returns the record of a user, or nil if name is empty.
func (u Index) Get(ctx context.Context, name string, level record.Level) (rules.StoredUser, error) {
	if name == "" {
		return rules.StoredUser{}, nil
	}
	entry, err := u.Sessions.Users.Get(ctx, u.UserKey(name), record.Want{Level: level})
	return table.UserForRules(entry), err
}

// read returns a listed session, or ErrNotFound if it has ended.
func (u Index) read(ctx context.Context, listed proto.UserSession) (*table.Entry, error) {
	return u.Sessions.Read(ctx, rules.SessionKey(u.Tenant, listed.ID), record.Session)
}

// CheckName returns ErrInvalid unless a user may have the name, and a session the label.
func CheckName(name, label string) error {
	if len(name) > maxUserBytes {
		return fmt.Errorf("%w: user name is %d bytes, limit is %d", rules.ErrInvalid, len(name), maxUserBytes)
	}
	if name == "." || name == ".." || name == "/" { // http.ServeMux takes even an escaped "/" for a trailing slash
		return fmt.Errorf("%w: user name %q cannot appear in a URL path", rules.ErrInvalid, name)
	}
	if len(label) > maxLabelBytes {
		return fmt.Errorf("%w: label is %d bytes, limit is %d", rules.ErrInvalid, len(label), maxLabelBytes)
	}
	return nil
}

// Prune removes the sessions that have ended from a user's list.
func (u Index) Prune(ctx context.Context, key proto.Key, stored []byte) error {
	user, ok := u.Sessions.Users.Handle.DecodeLive(key, stored)
	if !ok {
		return nil
	}
	return u.Sessions.Users.Unlist(ctx, key, u.FindDead(ctx, user.Sessions)...)
}

// Revokes reports whether the record of a user revokes an application's session that logged in under epoch.
func Revokes(user *proto.User, application string, epoch uint64) bool {
	return (&rules.User{User: *user}).Revokes(application, epoch)
}
