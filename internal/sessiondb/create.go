package sessiondb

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
	// Secret is the session's credential. It defaults to a random value. Adapters set it when another package has
	// already issued a secret to the client; it must have at least 160 bits of entropy.
	Secret     Secret
	Attributes map[string]Value
	Idle       time.Duration // idle timeout: at least a second, or Never. Default Settings.Idle
	Absolute   time.Duration // absolute timeout: at least a second, or Never. Default Settings.Absolute
	User       string        // at most 256 bytes; empty if anonymous
	Label      string        // shown in the user's session list, e.g. a device name; at most 256 bytes
}

// Create starts a session and saves it. It returns the errors of Start and Commit.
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

// Start returns a new, unsaved session, which the first Commit creates in the store. It returns ErrInvalid if the draft
// is invalid.
//
// Do not expose the ID or the secret before the first Commit: after an ambiguous write, Commit retries with a new ID
// and secret. If the draft has a Secret, Commit returns ErrOutcomeUnknown instead.
func (m *Manager) Start(draft Draft) (*Session, error) {
	idle := cmp.Or(draft.Idle, m.settings.Idle)
	absolute := cmp.Or(draft.Absolute, m.settings.Absolute)
	if err := cmp.Or(checkTimeouts(idle, absolute), checkUser(draft.User, draft.Label)); err != nil {
		return nil, err
	}
	secret := draft.Secret
	if secret == "" {
		secret = m.opts.NewSecret()
	}
	now := m.records.Now().Truncate(time.Millisecond) // records have millisecond precision
	record := &proto.Session{
		Created:    now,
		LastAccess: now,
		Idle:       max(idle, 0), // Never is stored as zero
		Absolute:   max(absolute, 0),
		User:       draft.User,
		Attributes: proto.Attributes{}.With(draft.Attributes, nil),
	}
	return &Session{state: state{
		id: secret.ID(), secret: secret, given: draft.Secret != "", record: record, label: draft.Label,
	}}, nil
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

// checkTimeouts validates a session's timeouts. Zero, which leaves a timeout unchanged, is valid.
func checkTimeouts(idle, absolute time.Duration) error {
	return cmp.Or(CheckTimeout("idle", cmp.Or(idle, Never)), CheckTimeout("absolute", cmp.Or(absolute, Never)))
}

// maxTimeout is the longest finite timeout.
const maxTimeout = 100 * 365 * 24 * time.Hour

// CheckTimeout returns ErrInvalid unless timeout is Never or between one second and 100 years. name is used in the
// error message.
func CheckTimeout(name string, timeout time.Duration) error {
	if timeout != Never && (timeout < time.Second || timeout > maxTimeout) {
		return fmt.Errorf("%w: %s timeout of %s: use 1s to %s, or never", ErrInvalid, name, timeout, maxTimeout)
	}
	return nil
}

// maxNewIDs limits how many IDs saveNew tries for one session. Each ambiguous write uses one up.
const maxNewIDs = 3

// saveNew creates a session in the store and adds it to its user's session list.
func (m *Manager) saveNew(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (*storedRevision, error) {
	b := &binding{
		name: s.record.User, secret: s.secret,
		session: proto.UserSession{ID: s.id, Label: s.label, Bound: s.record.Created},
	}
	if b.name != "" && !s.given {
		if saved, err := m.createAtomically(ctx, s, b, opts, mutate); !errors.Is(err, errStepwise) {
			return saved, err
		}
	}
	for {
		if b.name != "" {
			if err := m.Users().bind(ctx, b); err != nil {
				m.Users().unbind(b, err) // an earlier attempt may have listed the session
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

// tryNewID handles a failure of a session's first write, and returns nil if the caller should retry. After
// ErrOutcomeUnknown the store may still apply the write, which could resurrect the session after a delete. The session
// therefore gets a new secret and ID.
func (m *Manager) tryNewID(b *binding, err error) error {
	if !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	m.abandonID(b)
	if errors.Is(err, record.ErrUnseen) && len(b.abandoned) < maxNewIDs {
		return nil
	}
	return err
}

// abandonID gives b a new secret and ID, and ensures that a delayed write leaves no session under the old ID.
func (m *Manager) abandonID(b *binding) {
	m.abandon(m.key(b.session.ID))
	b.abandoned = append(b.abandoned, b.session.ID)
	b.useSecret(m.opts.NewSecret())
}
