package api

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit"
)

const (
	shop = applicationHeader + ": shop"
	wiki = applicationHeader + ": wiki"
)

// as returns the header of an application. For the empty name, it returns one that means nothing.
func as(application string) string {
	if application == "" {
		return "X-Nothing: 1"
	}
	return applicationHeader + ": " + application
}

// logIn creates a session of ann, and returns its cookie header and its ID.
func (r *rig) logIn(headers ...string) (cookie, id string) {
	r.t.Helper()
	created := r.expect(201, "POST", "/v1/sessions", `{"user":"ann"}`, headers...)
	return fmt.Sprint(sessionHeader, ": ", created.body["secret"]), fmt.Sprint(created.body["id"])
}

// devices returns the IDs of ann's sessions.
func (r *rig) devices(headers ...string) (ids []string) {
	r.t.Helper()
	for _, device := range r.expect(200, "GET", "/v1/users/ann/sessions", "", headers...).body["sessions"].([]any) {
		ids = append(ids, fmt.Sprint(device.(map[string]any)["id"]))
	}
	return ids
}

// limitSessions sets session.per-user.
func (r *rig) limitSessions(limit int, policy rules.OverLimit) {
	r.tenant.Sessions = *r.manager.ForTenant(r.tenant.Space, sessiondb.Settings{MaxSessions: limit, OverLimit: policy})
}

func TestApplicationCannotTouchAnothersSession(t *testing.T) {
	onBothTransports(t, func(t *testing.T, r *rig) {
		cookie, id := r.logIn(shop)
		r.expect(200, "PATCH", "/v1/session", `{"cart":1}`, cookie, shop)
		for _, path := range []string{"/v1/session", "/v1/sessions/" + id} {
			r.expectProblem(404, "session-gone", "GET", path, "", cookie, wiki)
			r.expectProblem(404, "session-gone", "PATCH", path, `{"cart":2}`, cookie, wiki)
			r.expectProblem(404, "session-gone", "POST", path+"/lock", "", cookie, wiki)
			r.expect(204, "DELETE", path, "", cookie, wiki)
		}
		// Two applications on one host may have cookies of the same name.
		for _, path := range []string{rotatePath, "/v1/sessions"} {
			status := map[string]int{rotatePath: 200, "/v1/sessions": 201}[path]
			got := r.expect(status, "POST", path, `{"user":"ann"}`, cookie, wiki)
			if strings.Contains(got.text, "cart") {
				t.Errorf("POST %s with another application's cookie = %s, want an empty session", path, got.text)
			}
		}
		r.expectAttributes(cookie, `{"cart":1}`)
		if got := r.devices(shop); !slices.Equal(got, []string{id}) {
			t.Errorf("the shop's devices = %q, want only %s", got, id)
		}
	})
}

func TestClearEndsOnlyTheSessionsOfItsApplication(t *testing.T) {
	r := newRig(t)
	kept, _ := r.logIn(wiki)
	var ended []string
	for range 100 {
		cookie, _ := r.logIn(shop)
		ended = append(ended, cookie)
	}
	const path = "/v1/applications/shop/sessions"
	next := r.expect(200, "DELETE", path, "").body["next"]
	if next == nil {
		t.Fatal("got no cursor, want a second page")
	}
	if got := r.expect(200, "DELETE", fmt.Sprint(path, "?cursor=", next), "").body["next"]; got != nil {
		t.Errorf("next = %v, want none", got)
	}
	for _, cookie := range ended {
		r.expect(404, "GET", "/v1/session", "", cookie, shop)
	}
	r.expect(200, "GET", "/v1/session", "", kept, wiki)
	r.expect(400, "DELETE", path+"?cursor=wrong", "")
}

func TestApplicationHeaderIsValidated(t *testing.T) {
	r := newRig(t)
	for _, value := range []string{"", "%zz", "%ff", "a;b", ";unnamed", strings.Repeat("x", 257)} {
		r.expectProblem(400, "bad-request", "POST", "/v1/sessions", `{}`, applicationHeader+": "+value)
	}
	r.expectProblem(400, "bad-request", "POST", "/v1/sessions", `{}`, shop, wiki)
	r.expectProblem(400, "bad-request", "DELETE", "/v1/tenants/default/sessions", "", shop)
	got := r.expect(201, "POST", "/v1/sessions", `{}`, as("example.com%2Fl%C3%A4den%3B;unnamed")).body["application"]
	if want := "example.com/läden;"; got != want {
		t.Errorf("application = %q, want %q", got, want)
	}
}

func TestLimitCountsEachApplicationByItself(t *testing.T) {
	for _, policy := range []rules.OverLimit{rules.DropOldest, rules.Refuse} {
		r := newRig(t)
		r.limitSessions(1, policy)
		first, _ := r.logIn(shop)
		r.logIn(wiki)
		r.read(first)
		r.do("POST", "/v1/sessions", `{"user":"ann"}`, wiki)
		if got := [2]int{len(r.devices(shop)), len(r.devices(wiki))}; got != [2]int{1, 1} {
			t.Errorf("with the policy %d, the applications have %v sessions, want one each", policy, got)
		}
	}
}

func TestRevocationRefusesOnlyItsApplicationsRequests(t *testing.T) {
	r := newRig(t)
	inShop, _ := r.logIn(shop)
	inWiki, _ := r.logIn(wiki)
	thief, owner, reader := r.read(inShop).proof(), r.read(inShop).proof(), r.read(inWiki).proof()
	r.expect(204, "DELETE", "/v1/users/ann/sessions", "", shop, owner)
	r.expect(204, "DELETE", "/v1/users/ann/sessions", "", as("blog"))
	r.expectProblem(409, "session-logged-out", "POST", rotatePath, `{"user":"ann"}`, inShop, shop, thief)
	r.expect(200, "POST", rotatePath, `{"user":"ann"}`, inShop, shop, owner)
	r.expect(204, "DELETE", "/v1/session", "", inWiki, wiki, reader)
	r.expect(200, "POST", rotatePath, `{"user":"ann"}`, inWiki, wiki, reader)
}

func TestRevocationReachesTheApplicationsThatItNames(t *testing.T) {
	r := newRig(t)
	inAccounts, _ := r.logIn(as("accounts"))
	_, inShop := r.logIn(shop)
	_, inWiki := r.logIn(wiki)
	thief, owner := r.read(inAccounts).proof(), r.read(inAccounts).proof()
	r.expect(400, "DELETE", "/v1/users/ann/sessions?also=shop&also=", "", as("accounts"), owner)
	if got := r.devices(shop); !slices.Equal(got, []string{inShop}) {
		t.Errorf("the shop's sessions after a refused call = %q, want %q", got, inShop)
	}
	r.expect(204, "DELETE", "/v1/users/ann/sessions?also=shop", "", as("accounts"), owner)
	if got := r.devices(); !slices.Equal(got, []string{inWiki}) {
		t.Errorf("the remaining sessions = %q, want only the wiki's, %q", got, inWiki)
	}
	r.expectProblem(409, "session-logged-out", "POST", rotatePath, `{"user":"ann"}`, inAccounts, as("accounts"), thief)
	r.expect(200, "POST", rotatePath, `{"user":"ann"}`, inAccounts, as("accounts"), owner)
}

// Callers log in, rotate and revoke at random. The empty name is an operator's, or that of a client of 0.3.0.
func TestApplicationsAgreeWithAModel(t *testing.T) {
	testkit.Exhaustive(t)
	callers := []string{"", "default", "shop", "wiki", "java;unnamed"}
	type session struct{ cookie, id, application string }
	nameOf := func(caller string) string { return strings.TrimSuffix(caller, ";unnamed") }
	sees := func(caller string, s session) bool {
		adopts := caller == "default" || caller != nameOf(caller)
		return caller == "" || nameOf(caller) == s.application || (adopts && s.application == "")
	}
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			r, random := newRig(t), mathrand.New(mathrand.NewPCG(seed, 0))
			var live, ended []session
			revoke := func(application string) {
				live = slices.DeleteFunc(live, func(s session) bool {
					ends := application == "" || s.application == "" || s.application == application
					if ends {
						ended = append(ended, s)
					}
					return ends
				})
			}
			for range 30 {
				time.Sleep(time.Second)
				caller := callers[random.IntN(len(callers))]
				own := slices.IndexFunc(live, func(s session) bool { return sees(caller, s) })
				switch step := random.IntN(6); {
				case step == 0:
					r.expect(204, "DELETE", "/v1/users/ann/sessions", "", as(caller))
					revoke(nameOf(caller))
				case step < 3 && own >= 0:
					s, secret := live[own], rand.Text()
					body := fmt.Sprintf(`{"secret":%q,"logoutOthers":%t}`, secret, step == 1)
					s.id = fmt.Sprint(r.expect(200, "POST", rotatePath, body, s.cookie, as(caller)).body["id"])
					s.cookie = sessionHeader + ": " + secret
					if caller != "" {
						s.application = nameOf(caller)
					}
					live = slices.Delete(live, own, own+1)
					if step == 1 {
						revoke(s.application)
					}
					live = append(live, s)
				default:
					cookie, id := r.logIn(as(caller))
					live = append(live, session{cookie, id, nameOf(caller)})
				}
				reader := callers[random.IntN(len(callers))]
				var want []string
				for _, s := range slices.Concat(live, ended) {
					status := 404
					if slices.Contains(live, s) && sees(reader, s) {
						status = 200
						want = append(want, s.id)
					}
					r.expect(status, "GET", "/v1/session", "", s.cookie, as(reader))
				}
				got := r.devices(as(reader))
				if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
					t.Fatalf("seed %d: %q lists %q, want %q", seed, reader, got, want)
				}
			}
		})
	}
}
