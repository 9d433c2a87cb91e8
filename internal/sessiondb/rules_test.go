package sessiondb

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/proto"
)

func TestRulesDoNoIO(t *testing.T) {
	impure := regexp.MustCompile(`"(context|sync.*|.*rand.*|klatch/internal/.*)"|` +
		`time\.(Now|Since|Until|Sleep|After)\b|newNonce|\*(Manager|sessionTable|userTable)\b`)
	files, _ := filepath.Glob("rules*.go")
	files = slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
	if len(files) == 0 {
		t.Fatal("found no rules")
	}
	for _, name := range files {
		source, err := os.ReadFile(name)
		if found := impure.Find(source); found != nil || err != nil {
			t.Errorf("%s uses %s (error %v), want only its arguments", name, found, err)
		}
	}
}

// This is the story at the top of rules_save.go, without a store.
func TestRulesForSaveAfterLogin(t *testing.T) {
	login := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	settings := Settings{}.withDefaults()
	at := func(sinceLogin time.Duration) rules {
		now := login.Add(sinceLogin)
		common := commonRules{
			now: now, earliest: now, shared: now, clock: proto.NewClock(func() time.Time { return now }),
		}
		return rules{commonRules: common, settings: &settings}
	}
	setting := func(entry *storedRevision, name string) request {
		s := view(entry)
		s.Set(name, JSON([]byte("1")))
		return request{view: s.state}
	}

	anonymous := &storedRevision{Value: newRevision(sessionKey("t", "old"), at(-time.Minute).blankRecord(1))}
	ann := &transition{request: setting(anonymous, "role"), key: sessionKey("t", "new"), nonce: 2}
	ann.User = "ann"
	p, err := at(0).transition(fetched{chain: chain{anonymous}, user: &storedUser{Value: lostUser()}}, ann)
	if err != nil || len(p.sessions) != 2 || len(p.users) != 1 {
		t.Fatalf("login = %+v, %v, want writes of the session, its alias and its user", p, err)
	}
	alias, successor := &storedRevision{Value: p.sessions[1].Value}, &storedRevision{Value: p.sessions[0].Value}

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
		req.view.access = accessTo(alias.Value, proto.VersionAt(login.Add(test.began)), "")
		got, err := at(test.saves).save(fetched{chain: chain{alias, successor}}, &req)
		if len(got.sessions) != test.writes || !errors.Is(err, test.err) {
			t.Errorf("save() = %d writes, %v, want %+v", len(got.sessions), err, test)
		}
	}
	for _, w := range p.sessions {
		if !bytes.Equal(w.Value.Encode(), w.Encoded) {
			t.Errorf("the rules have modified the record %s of their snapshot", w.Key)
		}
	}
}
