package adaptertest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/pair"
	"klatch/session"
)

// browser runs scripts. A step is "revoke", which logs Ann out everywhere, or a request's name and its actions, as in
// "a:renew,user=ann,save". A request loads its session in its first step. The request "old" runs without the option
// User, and "phone" on another device.
type browser struct {
	t        *testing.T
	begin    library
	nodes    *pair.Nodes
	cookie   string
	issued   []string // all cookies
	requests map[string]request

	mayBeRefused bool // a refusal ends its step, and not the test
}

func newBrowser(t *testing.T, begin library, settings sessiondb.Settings) *browser {
	nodes := pair.NewWith(t, nil, sessiondb.Options{Settings: settings})
	return &browser{t: t, begin: begin, nodes: nodes, requests: map[string]request{}}
}

func (b *browser) run(script string) {
	for step := range strings.FieldsSeq(script) {
		time.Sleep(time.Millisecond)
		if step == "revoke" {
			check(b.t, b.nodes[0].LogoutUser(b.t.Context(), "ann"))
			continue
		}
		name, actions, _ := strings.Cut(step, ":")
		own := b.cookie
		if name == "phone" {
			b.cookie = ""
		}
		if b.requests[name] == nil {
			b.requests[name] = b.begin(b.t, b.nodes[0], b.cookie, name != "old")
		}
		for action := range strings.SplitSeq(actions, ",") {
			err := b.act(b.requests[name], action)
			if b.mayBeRefused && isRefusal(err) {
				break
			}
			if err != nil {
				b.t.Fatalf("%s in %s: %v", action, step, err)
			}
		}
		if name == "phone" {
			b.cookie = own
		}
	}
}

func (b *browser) act(r request, action string) error {
	switch key, value, sets := strings.Cut(action, "="); {
	case sets:
		r.set(key, value)
	case action[0] == '-':
		r.remove(action[1:])
	case action == "renew":
		return r.renew()
	case action == "destroy":
		return r.destroy()
	case action == "save":
		cookie, err := r.save()
		b.cookie = cmp.Or(cookie, b.cookie)
		b.issued = append(b.issued, cookie)
		return err
	case action == "refused":
		if _, err := r.save(); !isRefusal(err) {
			b.t.Errorf("save = %v, want ErrGone or ErrConflict", err)
		}
	case action != "load":
		return errors.New("unknown action")
	}
	return nil
}

func (b *browser) read(cookie string) string { return b.begin(b.t, b.nodes[0], cookie, false).values() }

// expect checks the browser's values, and which users have sessions.
func (b *browser) expect(values string, users ...string) {
	b.t.Helper()
	if got := b.read(b.cookie); got != "map["+values+"]" {
		b.t.Errorf("values = %s, want map[%s]", got, values)
	}
	for _, user := range []string{"ann", "bob"} {
		devices, err := b.nodes[1].Devices(b.t.Context(), user)
		if want := slices.Contains(users, user); err != nil || (len(devices) > 0) != want {
			b.t.Errorf("%s has %d sessions, %v; want any = %t", user, len(devices), err, want)
		}
	}
}

func (b *browser) expectNoCookieOfAnn() {
	b.t.Helper()
	for _, cookie := range b.issued {
		if got := b.read(cookie); strings.Contains(got, "ann") {
			b.t.Errorf("an issued cookie reads %s, want no Ann", got)
		}
	}
}

func isRefusal(err error) bool {
	return errors.Is(err, session.ErrGone) || errors.Is(err, session.ErrConflict)
}

func inLibraries(t *testing.T, name string, settings sessiondb.Settings, test func(*browser)) {
	for library, begin := range libraries {
		t.Run(library+"/"+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newBrowser(t, begin, settings)) })
		})
	}
}

// The first steps of scripts.
const (
	guest   = "first:cart=tea,save "
	ann     = "first:cart=tea,user=ann,save "
	unnamed = "old:cart=tea,user=ann,save "
)

func TestUserLogoutEndsEveryLogin(t *testing.T) {
	for name, script := range map[string]string{
		"in a new session":        ann,
		"with a new ID":           guest + "a:renew,user=ann,save",
		"in place":                guest + "a:user=ann,save",
		"after a new ID":          guest + "a:renew,save,user=ann,save",
		"between two saves":       "a:cart=pen,save,user=ann,save,cart=tea,save",
		"renewed":                 ann + "a:renew,save",
		"after its own logout":    ann + "a:-user,save,user=ann,save",
		"after its own destroy":   ann + "a:destroy,cart=tea,user=ann,save",
		"after a revocation":      ann + "revoke a:renew,cart=tea,user=ann,save",
		"twice with a new ID":     guest + "a:renew b:renew,user=ann,save a:user=ann,save",
		"twice in place":          guest + "a:load b:user=ann,save a:user=ann,save",
		"beside a removal":        guest + "a:load b:-cart,save a:renew,user=ann,save",
		"beside a guest's save":   guest + "a:load b:user=ann,save a:admin=yes,refused",
		"on two devices":          ann + "phone:user=ann,save",
		"before the option":       unnamed + "a:load",
		"before it, then renewed": unnamed + "a:load b:load a:renew,save",
	} {
		inLibraries(t, name, sessiondb.Settings{}, func(b *browser) {
			b.run(script)
			b.expect("cart:tea user:ann", "ann")
			b.run("revoke")
			b.expect("")
			b.expectNoCookieOfAnn()
		})
	}
	inLibraries(t, "control without the option", sessiondb.Settings{}, func(b *browser) {
		b.run(unnamed + "revoke")
		b.expect("cart:tea user:ann")
	})
}

func TestLogoutOfNamedUserIsFinal(t *testing.T) {
	for script, want := range map[string]string{
		"a:-user,save revoke":                               "cart:tea",
		"a:renew,-user,save revoke":                         "cart:tea",
		"a:load b:user=,save a:cart=pen,refused":            "cart:tea user:",
		"a:load b:renew,user=,save a:cart=pen,refused":      "cart:tea user:",
		"a:load b:renew,user=,save a:renew,refused":         "cart:tea user:",
		"a:load b:-cart,-user,save a:renew,refused":         "",
		"a:load b:destroy a:renew,refused":                  "",
		"a:load b:-cart,flash=hi,save a:-user,save":         "cart:tea",
		"a:load b:-cart,save a:renew,-user,save":            "cart:tea",
		"a:load b:renew,save a:-user,save":                  "",
		"a:load b:-cart,renew,save a:-user,save":            "",
		"a:load b:-cart,renew,save a:destroy":               "",
		"a:load b:-user,save a:-user,save":                  "cart:tea",
		"a:load b:-user,save a:-user,save,user=ann,refused": "cart:tea",
		"a:load revoke a:renew,refused":                     "",
		"a:renew revoke a:refused":                          "",
		"a:load revoke a:destroy,user=ann,refused":          "",
		"a:load revoke a:user=bob,refused":                  "",
		"a:load revoke a:-user,save":                        "",
		"a:load revoke a:destroy,flash=bye,save":            "flash:bye",
		"a:load revoke a:destroy,save,user=ann,refused":     "",
	} {
		for _, conflict := range []rules.Conflict{rules.Merge, rules.Strict} {
			for _, login := range []string{ann, unnamed} {
				inLibraries(t, login+script, sessiondb.Settings{Conflict: conflict}, func(b *browser) {
					b.run(login + script)
					// In strict mode, scs refuses the save of a second logout, which then ends the session.
					isRepeated := strings.HasPrefix(script, "a:load b:-user,save a:-user")
					if isRepeated && conflict == rules.Strict && strings.Contains(b.t.Name(), "/scs/") {
						b.expect("")
						return
					}
					b.expect(want)
				})
			}
		}
	}
}

// Two requests load Ann's session, and then finish in turn. One of them logs her out.
func TestNoInterleavingUndoesLogout(t *testing.T) {
	logouts := []string{"-user,save", "renew,-user,save", "destroy"}
	requests := slices.Concat(logouts, []string{
		"x=1,save", "user=bob,save", "renew,user=bob,save", "destroy,user=bob,save",
		"renew,save", "renew,renew,save", "renew,save,renew,save", "renew,x=1,renew,save",
		"-cart,renew,save", "cart=pen,renew,save",
	})
	var scripts []string
	for _, first := range requests {
		for _, second := range requests {
			if slices.Contains(logouts, first) || slices.Contains(logouts, second) {
				scripts = append(scripts, "b:"+first+" a:"+second)
			}
		}
	}
	for _, script := range scripts {
		for _, login := range []string{ann, unnamed} {
			inLibraries(t, login+script, sessiondb.Settings{}, func(b *browser) {
				b.run(login + "a:load")
				b.mayBeRefused = true
				b.run(script)
				b.expectNoCookieOfAnn()
			})
		}
	}
}

func TestChangeOfUserMovesTheSession(t *testing.T) {
	for _, script := range []string{
		"a:user=bob,save",
		"a:renew,user=bob,save",
		"a:destroy,cart=tea,user=bob,save",
		"a:load b:flash=hi,admin=yes,save a:user=bob,save",
		"a:load b:flash=hi,admin=yes,save a:renew,user=bob,save",
		"a:load b:user=bob,save a:admin=yes,refused",
		"a:load b:renew,user=bob,save a:admin=yes,refused",
		"a:load b:renew,user=bob,save a:renew,refused",
	} {
		inLibraries(t, script, sessiondb.Settings{}, func(b *browser) {
			b.run(ann + script)
			b.expect("cart:tea user:bob", "bob")
			b.run("revoke")
			b.expect("cart:tea user:bob", "bob")
		})
	}
}

// The phone takes Ann's only place, so her session from before the option cannot be bound.
func TestSessionThatCannotBeBoundWorksAsBefore(t *testing.T) {
	for script, want := range map[string]string{
		"a:cart=pen,save":                  "cart:pen user:ann",
		"a:renew,save":                     "cart:tea user:ann",
		"a:-user,save":                     "cart:tea",
		"a:load b:destroy a:renew,refused": "",
	} {
		inLibraries(t, script, sessiondb.Settings{MaxSessions: 1, OverLimit: rules.Refuse}, func(b *browser) {
			b.run(unnamed + "phone:user=ann,save " + script)
			b.expect(want, "ann")
		})
	}
}

// A login restarts klatch's absolute timeout, but only RenewToken restarts the lifetime in scs.
func TestChangeOfUserKeepsTheDeadlineOfSCS(t *testing.T) {
	for _, c := range []struct{ first, later string }{
		{guest, "a:user=ann,save"},
		{guest, "a:user=ann,save b:theme=dark,save"},
		{guest, "a:user=ann,save b:-user,save"},
		{unnamed, "a:load"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBrowser(t, beginSCS, sessiondb.Settings{})
			b.run(c.first)
			time.Sleep(time.Hour)
			b.run(c.later)
			time.Sleep(scsDefaults.Lifetime - time.Hour - time.Minute)
			if got := b.read(b.cookie); !strings.Contains(got, "tea") {
				t.Errorf("%s: values before the deadline = %s, want the cart", c.later, got)
			}
			time.Sleep(2 * time.Minute)
			b.expect("")
		})
	}
}

func TestIterateOfSCSChangesTheUser(t *testing.T) {
	b := newBrowser(t, beginSCS, sessiondb.Settings{})
	b.run(ann)
	admin := beginSCS(t, b.nodes[0], "", true).(scsRequest)
	check(t, admin.Iterate(t.Context(), func(ctx context.Context) error {
		admin.Put(ctx, "user", "bob")
		_, _, err := admin.Commit(ctx)
		return err
	}))
	b.expect("cart:tea user:bob", "bob")
}
