package rules

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"klatch/proto"
)

// This is the story at the top of save.go, without a store.
func TestRulesForSaveAfterLogin(t *testing.T) {
	login := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	settings := Settings{Conflict: Merge, Idle: time.Hour, MaxSessions: 10, MaxBytes: 1 << 20}
	at := func(sinceLogin time.Duration) Rules {
		now := login.Add(sinceLogin)
		common := Common{
			Now: now, Earliest: now, Shared: now, Clock: proto.NewClock(func() time.Time { return now }),
		}
		return Rules{Common: common, Settings: &settings}
	}
	setting := func(entry Stored, name string) Proposal {
		s := NewView(entry)
		s.Set(name, jsonValue([]byte("1")))
		return Proposal{View: s}
	}

	anonymous := Stored{Value: NewRevision(SessionKey("t", "old"), at(-time.Minute).blankRecord(1))}
	ann := &Transition{Proposal: setting(anonymous, "role"), Key: SessionKey("t", "new"), Nonce: 2}
	ann.User = "ann"
	p, err := at(0).Transition(Fetched{Chain: Chain{anonymous}, User: StoredUser{Value: LostUser()}}, ann)
	if err != nil || len(p.Sessions) != 2 || len(p.Users) != 1 {
		t.Fatalf("login = %+v, %v, want writes of the session, its alias and its user", p, err)
	}
	alias, successor := Stored{Value: p.Sessions[1].Value}, Stored{Value: p.Sessions[0].Value}

	for _, test := range []struct {
		began, saves time.Duration // since the login
		attribute    string
		writes       int
		err          error
	}{
		{-time.Second, time.Second, "cart", 2, nil},
		{-time.Second, time.Second, "role", 0, ErrConflict},
		{-time.Second, rotateGrace, "cart", 0, ErrReplaced},
		{time.Second, time.Second, "cart", 0, ErrReplaced},
	} {
		req := setting(anonymous, test.attribute)
		req.View.Access = AccessTo(alias.Value, proto.VersionAt(login.Add(test.began)), "")
		got, err := at(test.saves).Save(Fetched{Chain: Chain{alias, successor}}, &req)
		if len(got.Sessions) != test.writes || !errors.Is(err, test.err) {
			t.Errorf("save() = %d writes, %v, want %+v", len(got.Sessions), err, test)
		}
	}
	for _, w := range p.Sessions {
		if !bytes.Equal(w.Value.Encode(), w.Encoded) {
			t.Errorf("the rules have modified the record %s of their snapshot", w.Key)
		}
	}
}
