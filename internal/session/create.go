package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// Draft describes a new session.
type Draft struct {
	// Secret gives access to the session. By default it is random. An adapter sets it, if another package has already given a
	// secret to the client. Such a secret must be as hard to guess as 160 random bits.
	Secret     Secret
	Attributes map[string]Value
	Idle       time.Duration // idle timeout: at least a second, or Never. Default Settings.Idle
	Absolute   time.Duration // absolute timeout: at least a second, or Never. Default Settings.Absolute
	User       string        // the user, at most 256 bytes; empty for none
	Label      string        // shown in the user's list of sessions, such as the name of a device; at most 256 bytes
}

// Create makes a session and saves it. It fails as Start and Commit do.
func (m *Manager) Create(ctx context.Context, draft Draft) (*Session, error) {
	s, err := m.Start(draft)
	if err != nil {
		return nil, err
	}
	if err := m.Commit(ctx, s, CommitOptions{}); err != nil {
		return nil, err
	}
	return s, nil
}

// Start makes a session without saving it. The first Commit saves the session. Start fails with ErrInvalid if a value of the
// draft is not allowed.
//
// Do not show the id or the secret before the first Commit: if the answer of the store is lost, Commit saves the session under
// another id and secret. If the draft has a Secret, Commit fails with ErrOutcomeUnknown instead.
func (m *Manager) Start(draft Draft) (*Session, error) {
	idle, err := resolveTimeout("idle", draft.Idle, m.settings.Idle)
	if err != nil {
		return nil, err
	}
	absolute, err := resolveTimeout("absolute", draft.Absolute, m.settings.Absolute)
	if err != nil {
		return nil, err
	}
	if err := checkUser(draft.User, draft.Label); err != nil {
		return nil, err
	}
	secret := draft.Secret
	if secret == "" {
		if secret, err = newSecret(m.opts.Rand); err != nil {
			return nil, err
		}
	}
	now := m.records.Now().Truncate(time.Millisecond) // records store milliseconds
	record := &proto.Session{
		Created:    now,
		LastAccess: now,
		Idle:       idle,
		Absolute:   absolute,
		User:       draft.User,
		Attributes: proto.Attributes{}.With(draft.Attributes, nil),
	}
	return &Session{state: state{id: secret.ID(), secret: secret, given: draft.Secret != "", record: record, label: draft.Label}}, nil
}

func checkUser(name, label string) error {
	if len(name) > maxUserBytes {
		return fmt.Errorf("%w: user name is %d bytes, limit is %d", ErrInvalid, len(name), maxUserBytes)
	}
	if len(label) > maxLabelBytes {
		return fmt.Errorf("%w: label is %d bytes, limit is %d", ErrInvalid, len(label), maxLabelBytes)
	}
	return nil
}

// resolveTimeout returns the timeout for the record, where zero means never. asked is the value in the draft. If asked is zero,
// it uses fallback, the setting of the manager.
func resolveTimeout(name string, asked, fallback time.Duration) (time.Duration, error) {
	if asked = cmp.Or(asked, fallback); asked == Never {
		return 0, nil
	}
	return asked, CheckTimeout(name, asked)
}

// maxTimeout is the longest timeout, apart from Never.
const maxTimeout = 100 * 365 * 24 * time.Hour

// CheckTimeout returns ErrInvalid unless timeout is Never or between a second and a hundred years. name stands in the error message.
func CheckTimeout(name string, timeout time.Duration) error {
	if timeout != Never && (timeout < time.Second || timeout > maxTimeout) {
		return fmt.Errorf("%w: %s timeout of %s: use 1s to %s, or never", ErrInvalid, name, timeout, maxTimeout)
	}
	return nil
}

// maxNewIDs limits how many ids saveNew tries for one session. It needs a new id each time that the answer of the store is lost.
const maxNewIDs = 3

// saveNew saves a session for the first time, and puts it on the list of its user.
func (m *Manager) saveNew(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (*record.Entry[*revision], error) {
	b := &binding{name: s.record.User, secret: s.secret, session: proto.UserSession{ID: s.id, Label: s.label, Bound: s.record.Created}}
	for {
		if b.name != "" {
			if err := m.Users().bind(ctx, b); err != nil {
				m.Users().unbind(b, err) // an earlier attempt may have put the session on the list of its user
				return nil, err
			}
			s.record = s.record.Clone()
			s.record.UserEpoch = b.epoch
		}
		saved, err := m.save(ctx, s, opts, mutate)
		if err == nil {
			m.Users().bound(ctx, b)
			return saved, nil
		}
		if !s.given {
			err = m.tryNewID(b, err)
			s.id, s.secret = b.session.ID, b.secret
		}
		if err != nil {
			m.Users().unbind(b, err)
			return nil, err
		}
	}
}

// tryNewID handles the error of the first write of a session. After ErrOutcomeUnknown, the store may still apply this write
// later. If the session kept its id, the late write could bring the session back after a delete. So the session gets a new
// secret, and with it a new id. tryNewID returns nil if the caller must save the session again.
//
// tryNewID also makes sure that no session stays under the first id, even if the lost write arrives later.
func (m *Manager) tryNewID(b *binding, err error) error {
	if !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	secret, failed := newSecret(m.opts.Rand)
	if failed != nil {
		return errors.Join(err, failed)
	}
	old := m.key(b.session.ID)
	m.abandon(old)
	b.abandoned = append(b.abandoned, old.ID)
	b.secret, b.session.ID = secret, secret.ID()
	if errors.Is(err, record.ErrUnseen) && len(b.abandoned) < maxNewIDs {
		return nil
	}
	return err
}
