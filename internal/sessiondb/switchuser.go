package sessiondb

import (
	"context"
	"fmt"
)

// changesUser reports whether login is by someone other than the user who is logged in. A session's user is fixed for
// each ID, so the view cannot be out of date.
func (s *Session) changesUser(login Login) bool {
	user := s.User()
	return user != "" && login.User != "" && login.User != user
}

// switchUser logs out the user of s and turns s into a new session for login.User. It carries over only the unsaved
// changes, which the request made with this login in mind.
//
// Unlike a rotation, it leaves no link from the old ID to the new one. The previous user's in-flight requests, lock
// waiters and write-behind changes therefore cannot reach the new session.
func (m *Manager) switchUser(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	next, err := m.Start(Draft{User: login.User, Label: login.Label})
	if err != nil {
		return nil, err
	}
	if err := m.createWithChanges(ctx, next, s); err != nil {
		return nil, err
	}
	if unconfirmed, err = m.DeleteLoaded(ctx, s); err != nil {
		// If this delete fails too, the session lingers until it expires. No client has its secret.
		m.Background(SaveTimeout, func(ctx context.Context) { _, _ = m.Delete(ctx, next.id) })
		return nil, fmt.Errorf("logging out the previous user: %w", err)
	}
	s.state = next.state
	return unconfirmed, nil
}
