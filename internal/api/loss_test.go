package api

import (
	"fmt"
	"strings"
	"testing"
)

// proof returns the header that continues the web request of a response.
func (a testResponse) proof() string { return proofHeader + ": " + a.header.Get(proofHeader) }

// lockCookie locks the session of a cookie, and returns the header with the token.
func (r *rig) lockCookie(cookie string) string {
	return fmt.Sprint(lockHeader, ": ", r.expect(200, "POST", "/v1/session/lock", `{}`, cookie).body["token"])
}

func TestPageThatHasLostIsToldAfterItsWholeSnapshot(t *testing.T) {
	const stamp = `"attributes":{"seen":1}`
	for _, c := range []struct {
		interference string // a call of another request
		status       int
		problem      string
	}{
		{"DELETE /v1/session", 404, "session-gone"},
		{`POST /v1/session/rotate {"login":true,"clear":true}`, 409, "conflict"},
		{`POST /v1/session/save {"user":"ann","keepSecret":true}`, 404, "session-gone"},
		{"POST /v1/session/lock {}", 423, "session-locked"},
	} {
		r := newRig(t)
		cookie := r.start(`{}`)
		read := r.read(cookie)
		call := append(strings.Fields(c.interference), "")
		r.do(call[0], call[1], call[2], cookie)

		const path = save + "?wait=0s"
		versionOnly := read.naming(stamp, `,"method":"GET"`)
		r.expectProblem(412, "snapshot-outdated", "POST", path, versionOnly, cookie, read.proof())
		for request, want := range map[string]any{
			`"method":"GET","status":200`: "dropped", `"method":"GET"`: nil, `"method":"POST","status":200`: nil,
		} {
			body := read.naming(stamp, `,"attributes":{},`+request)
			got := r.expectProblem(c.status, c.problem, "POST", path, body, cookie, read.proof())
			if got.body["outcome"] != want || got.header.Get(setCookieHeader) != "" {
				t.Errorf("after %s, with %s: got %s, want the outcome %v and no cookie",
					c.interference, request, got.text, want)
			}
		}
	}
}

func TestPageWithReplacedCookieCreatesNoSession(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{}`)
	r.expect(200, "POST", rotatePath, `{"user":"ann"}`, cookie)
	for method, want := range map[string]any{"GET": "dropped", "POST": nil} {
		snapshot := `{"version":"0","status":200,"route":"/","method":"` + method + `"}`
		body := `{"attributes":{"seen":1},"snapshot":` + snapshot + `}`
		got := r.expectProblem(409, "session-replaced", "POST", "/v1/sessions", body, cookie)
		if got.body["outcome"] != want || !strings.Contains(got.text, method+" / over a login") {
			t.Errorf("%s: got %s, want the outcome %v and a warning", method, got.text, want)
		}
	}
	if s := r.manager.Stats(); s.Dropped != 1 || s.Refused != 1 {
		t.Errorf("counted %d dropped and %d refused, want one each", s.Dropped, s.Refused)
	}
}

func TestOnlyHolderOfLockKeepsOlderSnapshotsFromOverwriting(t *testing.T) {
	for waited, want := range map[bool]string{false: "dropped", true: "overwritten"} {
		r := newRig(t)
		cookie := r.start(`{"cart":1}`)
		read := r.read(cookie)
		checkout := read.naming(`"attributes":{"cart":0}`, fmt.Sprint(`,"waited":`, waited))
		r.expect(200, "POST", save+"?release", checkout, cookie, r.lockCookie(cookie))
		page := read.naming(`"attributes":{"cart":2}`,
			`,"attributes":{"cart":1},"read":["cart"],"method":"GET","status":200`)
		if got := r.expect(200, "POST", save, page, cookie); got.body["outcome"] != want {
			t.Errorf("waited %t: got %s, want the outcome %s", waited, got.text, want)
		}
	}
}

func TestLogoutThatCannotBeSavedEndsSession(t *testing.T) {
	for _, path := range []string{save, rotatePath} {
		r := newRig(t)
		cookie := r.start(`{}`)
		r.expect(200, "POST", save, `{"user":"ann","keepSecret":true}`, cookie)
		read := r.read(cookie)
		r.lockCookie(cookie)
		r.expect(412, "POST", path, `{"user":""}`, cookie, read.proof(), `If-Match: "5"`)
		r.read(cookie)
		for range 2 { // the second is a retry
			logout := read.naming(`"user":""`, "")
			got := r.expectProblem(404, "session-gone", "POST", path, logout, cookie, read.proof())
			if got.body["outcome"] != "ended" || !strings.Contains(got.header.Get(setCookieHeader), "Max-Age=0") {
				t.Errorf("%s: got %s, %v, want the outcome ended and a deleted cookie", path, got.text, got.header)
			}
		}
		r.expect(404, "GET", "/v1/session", "", cookie)
	}
}

func TestLogoutReportsVersionOnlyOfIntactSession(t *testing.T) {
	call := func(method, path string) func(*rig, string) []string {
		return func(r *rig, cookie string) []string {
			r.do(method, path, "", cookie)
			return nil
		}
	}
	for name, c := range map[string]struct {
		prepare func(r *rig, cookie string) (headers []string)
		intact  bool
	}{
		"alone":    {func(*rig, string) []string { return nil }, true},
		"own lock": {func(r *rig, cookie string) []string { return []string{r.lockCookie(cookie)} }, true},
		"locked":   {call("POST", "/v1/session/lock"), false},
		"deleted":  {call("DELETE", "/v1/session"), false},
		"rotated":  {call("POST", rotatePath), false},
	} {
		r := newRig(t)
		cookie := r.start(`{"credit":1}`)
		read := r.read(cookie)
		headers := append(c.prepare(r, cookie), cookie, read.proof())
		want := ""
		if c.intact {
			want = fmt.Sprint(read.body["version"])
		}
		deleted := r.expect(204, "DELETE", "/v1/session", "", headers...)
		if got := deleted.header.Get("Klatch-Last-Version"); got != want {
			t.Errorf("%s: got the last version %q, want %q", name, got, want)
		}
	}
}

func TestConflictMasksAttributeName(t *testing.T) {
	const name = "state_google_8Xk2mQ9zLp4VwR7t"
	r := newRig(t)
	for method, status := range map[string]int{"GET": 200, "POST": 409} {
		cookie := r.start(`{}`)
		read := r.read(cookie)
		r.expect(200, "POST", save, `{"attributes":{"`+name+`":1,"z":1}}`, cookie)
		body := read.naming(`"attributes":{"`+name+`":2,"y":1}`,
			`,"attributes":{},"listed":"values","status":200,"method":"`+method+`"`)
		got := r.expect(status, "POST", save, body, cookie, minimal)
		if strings.Contains(got.text, name) || !strings.Contains(got.text, "state_google_*") {
			t.Errorf("%s: got %s, want the name masked", method, got.text)
		}
	}
}
