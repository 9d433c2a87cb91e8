package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/proto"
	"klatch/store"
)

// Draft describes a new session.
type Draft struct {
	// Secret is the session's credential. It defaults to a random value. A supplied one must be fresh, and have at
	// least 128 bits of entropy. If it has been used before, the save fails with ErrExists.
	Secret Secret
	// Request identifies the request that supplies Secret. A retry with the same values gets the existing session.
	Request string
	// Replaces is the ID in the request's cookie. If that still has a session, a draft with a User ends it.
	Replaces string
	// Proof is the [Session.Proof] of the session that the request had before, if any. With it, a login that would undo
	// another request's logout is refused.
	Proof string
	// FirstVisit means that the session is for a web request, which may be a crawler's. While space is scarce, its idle
	// timeout is then capped until the visitor returns or logs in. An import must not set it: its visitors are away.
	FirstVisit bool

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
	if err := m.Commit(ctx, s, Request{}); err != nil {
		return nil, err
	}
	s.lastSave = Result{} // the caller gets the view as if it had loaded it
	return s, nil
}

// Start returns a new, unsaved session, which the first Commit creates in the store. It returns ErrInvalid if the draft
// is invalid.
func (m *Manager) Start(draft Draft) (*Session, error) {
	if err := cmp.Or(checkTimeouts(draft.Idle, draft.Absolute), checkUser(draft.User, draft.Label)); err != nil {
		return nil, err
	}
	secret := m.chooseSecret(draft.Secret)
	record := m.rules().blankRecord(newNonce())
	timeouts{idle: draft.Idle, absolute: draft.Absolute}.applyTo(record)
	record.User = draft.User
	if draft.FirstVisit {
		record.FirstIdle = m.firstIdleIfScarce()
	}
	record.Attributes = proto.Attributes{}.With(draft.Attributes, nil)
	return &Session{state: state{
		id: secret.ID(), secret: secret, access: mayBind, origin: parseOrigin(draft.Proof),
		record: record, draft: &draft,
	}}, nil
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
		if draws == maxDraws || !errors.Is(m.opts.Writable(m.key(secret.ID())), store.ErrPartial) {
			return secret
		}
	}
}

// saveNew creates the session that was started from draft.
func (m *Manager) saveNew(ctx context.Context, s *Session, draft *Draft, req Request) error {
	t := &transition{creation: true}
	t.Login = Login{User: draft.User, Label: draft.Label, Secret: draft.Secret}
	t.Request = Request{ID: draft.Request, Change: req.Change, Response: req.Response}
	_, err := m.transit(ctx, s, t)
	return err
}

func checkUser(name, label string) error {
	if len(name) > maxUserBytes {
		return fmt.Errorf("%w: user name is %d bytes, limit is %d", ErrInvalid, len(name), maxUserBytes)
	}
	if name == "." || name == ".." || name == "/" { // http.ServeMux takes even an escaped "/" for a trailing slash
		return fmt.Errorf("%w: user name %q cannot appear in a URL path", ErrInvalid, name)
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
