package sessiondb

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
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

const (
	maxUserBytes  = 256
	maxLabelBytes = 256
	// maxListed caps Settings.MaxSessions, because a single record lists all of a user's sessions.
	defaultMaxSessions = 1000
	maxListed          = 10_000
	// checkedPerLogin is how many listed sessions a login checks for expiry. Each login adds one entry and prunes up to
	// four, so expired sessions do not accumulate.
	checkedPerLogin = 4
	// maxChecking limits the concurrent operations with which a login checks or evicts sessions.
	maxChecking = 64
	// clearTimeout bounds the deletion of revoked sessions from the store.
	clearTimeout = time.Minute
)

// UserIndex maps each user of a tenant to that user's sessions. See rules/user.go for how.
//
// A UserIndex is a small handle that is passed by value. It is safe for concurrent use.
type UserIndex struct {
	tenant   string
	sessions *sessionTable
	users    *userTable

	application rules.Application
}

// Device is one live session of a user.
type Device struct {
	ID         string
	Label      string
	LoggedIn   time.Time // when the user logged in
	LastAccess time.Time // see Session.LastAccess
	Route      string    // the node that last saved the session

	Application string // empty if the session has none
}

// Devices returns a user's live sessions, oldest first, and prunes expired ones from the list.
func (u UserIndex) Devices(ctx context.Context, name string) ([]Device, error) {
	known, err := u.users.get(ctx, u.key(name), record.Want{Level: Latest})
	if err != nil {
		return nil, err
	}
	devices := []Device{}
	var dead []string
	for _, listed := range known.Value.Sessions {
		if listed.IsToken || !rules.Reaches(u.application.Name(), listed.Application) {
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
		case entry.Value.IsLive() && u.application.Sees(entry.Value.Session): // a rotation may just have ended the ID
			device.Application = entry.Value.Application.String()
			device.LastAccess = view(entry).LastAccess()
			device.Route = entry.Value.Route
			devices = append(devices, device)
		}
	}
	return devices, u.users.unlist(ctx, u.key(name), dead...)
}

// LogoutUser revokes a user's sessions and remember tokens across the cluster with a single write, which no quota
// refuses. It spares only those of other applications. For an unknown user it writes nothing. Later logins are not
// affected. LogoutUser waits up to one second for all live nodes to confirm, and returns the names of those that did
// not; see [Manager.Delete].
func (u UserIndex) LogoutUser(ctx context.Context, name string) (unconfirmed []string, err error) {
	return u.LogoutUserFor(ctx, name, "")
}

// LogoutUserFor is like LogoutUser on behalf of the request with the given proof. Of the requests that have read the
// user, only that one can log in again.
func (u UserIndex) LogoutUserFor(ctx context.Context, name, proof string) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(ForLogout(ctx))
	defer cancel()
	var ended []proto.UserSession
	var before *rules.User
	var after *proto.User
	attempts := 0
	turn := u.users.turns.AwaitUrgent(ctx, u.key(name))
	version, err := u.users.update(ctx, u.key(name), turn, func(old *rules.User) *proto.User {
		ended = append(ended, old.Sessions...) // append, because an earlier attempt may have been applied
		before = old
		attempts++
		// A thief could keep the user's record changing, so that the revocation loses every compare-and-swap. Give up,
		// and delete the record instead.
		if attempts > starvedAfter {
			return nil
		}
		after = u.sessions.rules().LogoutUser(old, name, u.application, proof)
		return after
	})
	if errors.Is(err, store.ErrNoSpace) || err == nil && attempts > starvedAfter {
		version = 0
		after = nil
		err = u.users.erase(ctx, u.key(name)) // a missing record also revokes all sessions
	}
	turn.End()
	if err != nil {
		return nil, err
	}
	u.sessions.announceRevocation(u.key(name), before, after)
	u.clearLater(name, ended)
	revoked := proto.Invalidate{Key: u.key(name), Version: version, Dead: version == 0}
	return u.users.records.Confirm(ctx, revoked), nil
}

// LogoutUserIn is like LogoutUserFor, and also revokes the user's sessions in the other applications. That takes a
// write for each. It returns ErrInvalid, and revokes nothing, if one of their names is invalid.
func (u UserIndex) LogoutUserIn(
	ctx context.Context, name, proof string, others []string,
) (unconfirmed []string, err error) {
	if len(others) > rules.MaxRevocations {
		return nil, fmt.Errorf("%w: %d applications, at most %d are allowed",
			rules.ErrInvalid, len(others), rules.MaxRevocations)
	}
	var indexes []UserIndex
	for _, other := range others {
		index := u
		if index.application, err = rules.NewApplication(other); err != nil {
			return nil, err
		}
		if other != u.application.Name() {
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

// clearLater ends revoked sessions in the background by reading them, which publishes their events. It is best effort.
// A missed session is still invalid, and is removed on its next read or when it expires.
func (u UserIndex) clearLater(name string, ended []proto.UserSession) {
	u.sessions.watches.wake(u.key(name))
	u.sessions.cleanups.try(clearTimeout, func(ctx context.Context) {
		ctx = monitor.WithLane(ctx, monitor.BackgroundLane)
		for _, s := range ended {
			if u.sessions.watches.closing.Err() != nil {
				return
			}
			if _, err := u.read(ctx, s); errors.Is(err, store.ErrUnavailable) {
				return
			}
		}
	})
}

// findDead returns the IDs of the listed sessions that have ended. One that cannot be read counts as live.
func (u UserIndex) findDead(ctx context.Context, listed []proto.UserSession) []string {
	dead := make([]string, len(listed))
	var reads errgroup.Group
	reads.SetLimit(maxChecking)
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

// choose returns the IDs of the sessions that e deletes. Usually it reads only those, and the ones that it spares.
func (u UserIndex) choose(ctx context.Context, e rules.Eviction) []string {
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
func (u UserIndex) isInUse(ctx context.Context, id string) bool {
	entry, err := u.read(ctx, proto.UserSession{ID: id})
	return err == nil && entry.Value.UsedSinceLogin()
}

// pruneLater checks a few of a user's sessions in the background, and unlists those that have ended.
func (u UserIndex) pruneLater(name string, listed []proto.UserSession) {
	if len(listed) == 0 {
		return
	}
	u.sessions.cleanups.try(record.WriteTimeout, func(ctx context.Context) {
		sample := listed[:min(len(listed), checkedPerLogin)]
		for i := range sample { // the first steps of a Fisher-Yates shuffle
			j := i + rand.N(len(listed)-i)
			listed[i], listed[j] = listed[j], listed[i]
		}
		_ = u.users.unlist(ctx, u.key(name), u.findDead(ctx, sample)...) // on failure, a later login prunes them
	})
}

// get returns the record of a user, or nil if name is empty.
func (u UserIndex) get(ctx context.Context, name string, level Level) (rules.StoredUser, error) {
	if name == "" {
		return rules.StoredUser{}, nil
	}
	entry, err := u.users.get(ctx, u.key(name), record.Want{Level: level})
	return userForRules(entry), err
}

// read returns a listed session, or ErrNotFound if it has ended.
func (u UserIndex) read(ctx context.Context, listed proto.UserSession) (*storedRevision, error) {
	return u.sessions.read(ctx, rules.SessionKey(u.tenant, listed.ID), record.Session)
}

func (u UserIndex) key(name string) proto.Key { return rules.UserKey(u.tenant, name) }
