package inflight

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

const (
	// watchEvery is the longest interval between two checks of a watched session. It bounds the delay after a lost
	// invalidation. A check reads the near cache, or the store while the node may be missing invalidations.
	watchEvery = 15 * time.Second
	// watchGrace is how long the checks may fail before a watch ends. A short store outage should not disconnect all
	// clients, but a node that is isolated from the store and its peers must not ignore a logout forever.
	watchGrace = time.Minute
)

// GoWatch runs watch in a goroutine that Close waits for. When the node stops, it calls stop, which must make watch
// return. If it has already stopped, GoWatch only calls stop.
func (k *Keeper) GoWatch(stop, watch func()) {
	detach := context.AfterFunc(k.sessions.Stopping, stop)
	started := k.sessions.Stopping.Err() == nil && k.watches.Go(func() {
		defer detach()
		watch()
	})
	if !started {
		stop()
	}
}

// Watch waits until a session ends or ctx is done, and returns the reason. known is a recent revision. Unless passive
// is set, Watch keeps the session from reaching its idle timeout.
func (k *Keeper) Watch(ctx context.Context, key proto.Key, known *proto.Session, passive bool) error {
	keys := []proto.Key{key, proto.TenantEpochKey(key.Tenant)}
	if known.User != "" {
		keys = append(keys, rules.UserKey(key.Tenant, known.User)) // for LogoutUser
	}
	woken := make(chan struct{}, 1)
	k.sessions.Wakeups.Add(keys, woken)
	defer k.sessions.Wakeups.Remove(keys, woken)
	records := k.sessions.Scope(key.Tenant).Records
	var failing time.Time // when the checks began to fail; zero if the last check succeeded
	for {
		entry, err := k.sessions.Read(ctx, key, record.Session)
		now := records.Now()
		switch {
		case errors.Is(err, rules.ErrNotFound), err == nil && entry.Value.Nonce != known.Nonce:
			return rules.ErrGone
		case err == nil && !entry.Value.IsLive():
			return rules.ErrReplaced
		case err == nil:
			known = entry.Value.Session
			failing = time.Time{}
			if !passive {
				k.sessions.Touches.Touch(entry, now)
			}
		case failing.IsZero():
			failing = now
		case now.Sub(failing) >= watchGrace:
			return err
		}
		pause := watchPause(known, records.Skew.Now().Earliest)
		if pause <= 0 && err != nil { // the store is failing, but the absolute timeout is known to have passed
			return rules.ErrGone
		}
		select {
		case <-woken:
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// watchPause returns the time until the next check of a session. Jitter spreads the checks of clients that connected
// together.
func watchPause(s *proto.Session, now time.Time) time.Duration {
	pause := watchEvery
	if s.Idle > 0 {
		pause = min(pause, s.Idle/4)
	}
	pause -= rand.N(pause / 4)
	if s.Absolute > 0 {
		pause = min(pause, s.LoggedIn().Add(s.Absolute).Sub(now))
	}
	return pause
}
