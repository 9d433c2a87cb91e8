package session

import (
	"fmt"
	"time"

	"klatch/internal/sessiondb"
)

// Never disables a timeout.
const Never time.Duration = -1

// Session is a snapshot of a session obtained from a [Manager]. Read its values with [Get]. Changes are saved only when
// they are made by the function passed to [Manager.Update] or [Manager.UpdateLocked]. A Session is safe for concurrent
// use.
type Session struct{ view sessionView }

// sessionView is always a *sessiondb.Session. Naming that type here would slow down the compilation of every package
// that uses Session; see docs/contributing/architecture.md#keeping-klatch-cheap-to-import.
type sessionView interface {
	fmt.Formatter
	ID() string
	User() string
	Created() time.Time
	LastAccess() time.Time
	Keys() []string
	Peek(key string) (sessiondb.Value, bool)
	Set(key string, value sessiondb.Value)
	Delete(key string)
	SetTimeouts(idle, absolute time.Duration) error
}

// ID returns the session's ID, which is not a secret.
func (s *Session) ID() string { return s.view.ID() }

// User returns the user that the session is bound to, or "" if there is none.
func (s *Session) User() string { return s.view.User() }

// Created returns when the session was created.
func (s *Session) Created() time.Time { return s.view.Created() }

// LastAccess returns when the session was last used. It may lag by up to 10% of the idle timeout.
func (s *Session) LastAccess() time.Time { return s.view.LastAccess() }

// Keys returns all keys in sorted order.
func (s *Session) Keys() []string { return s.view.Keys() }

// Set sets the value for key. It returns [ErrInvalid] if [encoding/json.Marshal] cannot encode value.
func (s *Session) Set(key string, value any) error {
	encoded, err := encodeValue(key, value)
	if err == nil {
		s.view.Set(key, encoded)
	}
	return err
}

// Delete deletes key, if it is present.
func (s *Session) Delete(key string) { s.view.Delete(key) }

// SetTimeouts is like [Current.SetTimeouts].
func (s *Session) SetTimeouts(idle, absolute time.Duration) error {
	return s.view.SetTimeouts(idle, absolute)
}

// Format implements [fmt.Formatter]. It prints the ID for every verb, which keeps secrets and values out of logs.
func (s *Session) Format(f fmt.State, verb rune) { s.view.Format(f, verb) }
