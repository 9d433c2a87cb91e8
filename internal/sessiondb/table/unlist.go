package table

import (
	"context"
	"errors"
	"slices"
	"sync"

	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// errUnlisted cancels an unlisting whose work another write has done.
var errUnlisted = errors.New("the sessions are no longer listed")

// Unlist removes sessions that have ended from a user's list. While it waits in the queue, a login or another call on
// this node may remove them along with its own change, which saves a write.
func (t *Users) Unlist(ctx context.Context, key proto.Key, ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	own := &unlisting{ids, cancel}
	t.Unlistings.add(key, own)
	defer t.Unlistings.remove(key, own)

	place, err := t.Writers.AwaitTentative(waiting, key)
	if err == nil {
		defer place.End()
	}
	if errors.Is(context.Cause(waiting), errUnlisted) {
		return nil
	}
	if err != nil {
		return err
	}
	ids = t.Unlistings.Pending(key)
	_, err = t.Update(ctx, key, place, func(old *rules.User) *proto.User { return rules.Unlist(old, ids...) })
	if err != nil {
		return err
	}
	t.Unlistings.Complete(key, ids)
	return nil
}

// unlisting is a call of [Users.Unlist] that has not returned yet.
type unlisting struct {
	ids    []string
	cancel context.CancelCauseFunc
}

// unlistings holds a node's unlistings by user. The zero value is ready to use, and safe for concurrent use.
type unlistings struct {
	mu     sync.Mutex // guards byUser
	byUser map[proto.Key][]*unlisting
}

func (us *unlistings) add(user proto.Key, u *unlisting) {
	us.mu.Lock()
	defer us.mu.Unlock()
	if us.byUser == nil {
		us.byUser = map[proto.Key][]*unlisting{}
	}
	us.byUser[user] = append(us.byUser[user], u)
}

func (us *unlistings) remove(user proto.Key, u *unlisting) {
	us.mu.Lock()
	defer us.mu.Unlock()
	us.byUser[user] = slices.DeleteFunc(us.byUser[user], func(other *unlisting) bool { return other == u })
	if len(us.byUser[user]) == 0 {
		delete(us.byUser, user)
	}
}

// Pending returns the IDs that are waiting to be removed from a user's list.
func (us *unlistings) Pending(user proto.Key) (ids []string) {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, u := range us.byUser[user] {
		ids = append(ids, u.ids...)
	}
	return ids
}

// Complete cancels the unlistings that have nothing left to do after a write has removed the given IDs.
func (us *unlistings) Complete(user proto.Key, removed []string) {
	remains := func(id string) bool { return !slices.Contains(removed, id) }
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, u := range us.byUser[user] {
		if !slices.ContainsFunc(u.ids, remains) {
			u.cancel(errUnlisted)
		}
	}
}
