package sessiondb

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/sessiondb/users"
	"klatch/store"
)

// Create starts a session and saves it. It returns the errors of Start and Commit.
func (m *Manager) Create(ctx context.Context, draft Draft) (*Session, error) {
	s, err := m.Start(draft)
	if err != nil {
		return nil, err
	}
	if err := m.Commit(ctx, s, Request{}); err != nil {
		return nil, err
	}
	s.view.LastSave = rules.Result{} // the caller gets the view as if it had loaded it
	return s, nil
}

// Start returns a new, unsaved session, which the first Commit creates in the store. It returns ErrInvalid if the draft
// is invalid.
func (m *Manager) Start(draft Draft) (*Session, error) {
	err := cmp.Or(rules.CheckTimeouts(draft.Idle, draft.Absolute), users.CheckName(draft.User, draft.Label))
	if err != nil {
		return nil, err
	}
	s := &Session{view: m.Rules().Start(&draft, m.chooseSecret(draft.Secret), table.NewNonce())}
	if draft.FirstVisit {
		s.view.Record.FirstIdle = m.firstIdleIfScarce()
	}
	return s, nil
}

// maxDraws limits the search for a secret on a writable shard, which therefore costs at most five of its 160 bits.
const maxDraws = 32

// chooseSecret returns the supplied secret or, if that is empty, a random one whose shard is not known to be down.
func (m *Manager) chooseSecret(supplied Secret) Secret {
	if supplied != "" {
		return supplied
	}
	for draws := 1; ; draws++ {
		secret := m.opts.NewSecret()
		if draws == maxDraws || !errors.Is(m.opts.Writable(m.Key(secret.ID())), store.ErrPartial) {
			return secret
		}
	}
}

// saveNew creates the session that was started from draft.
func (m *Manager) saveNew(ctx context.Context, s *Session, draft *Draft, req Request) error {
	t := &rules.Transition{Creation: true}
	t.Login = Login{User: draft.User, Label: draft.Label, Secret: draft.Secret}
	t.Request = Request{ID: draft.Request, Change: req.Change, Response: req.Response}
	_, err := m.transit(ctx, s, t)
	return err
}

// newSecret returns a random secret.
func newSecret() Secret {
	var raw [rules.IDBytes]byte
	rand.Read(raw[:]) // never fails
	return Secret(base64.RawURLEncoding.EncodeToString(raw[:]))
}
