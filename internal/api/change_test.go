package api

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
)

const (
	save    = "/v1/session/save"
	rotate  = "/v1/session/rotate"
	minimal = "Prefer: return=minimal"
)

// start creates a session, and returns the header that names it.
func (r *rig) start(attributes string) (cookie string) {
	r.t.Helper()
	_, created := r.create(`{"attributes":` + attributes + `}`)
	return "Klatch-Session: " + created.body["secret"].(string)
}

func (r *rig) read(cookie string) testResponse {
	r.t.Helper()
	return r.expect(200, "GET", "/v1/session?consistency=latest", "", cookie)
}

func (r *rig) expectAttributes(cookie, want string) {
	r.t.Helper()
	if _, got, _ := strings.Cut(r.read(cookie).text, `"attributes":`); got != want+"}\n" {
		r.t.Errorf("attributes = %s, want %s", strings.TrimSuffix(got, "}\n"), want)
	}
}

// echo returns a response header in the form of a request header.
func (a testResponse) echo(name string) string { return name + ": " + a.header.Get(name) }

func TestSaveAppliesChange(t *testing.T) {
	const before = `{"n":1,"o":{"z":1,"a":{"b":2}}}`
	r := newRig(t)
	for _, c := range []struct{ change, want string }{
		{`{}`, before},
		{`{"attributes":{"o":{"c":null},"n":null}}`, `{"n":null,"o":{"c":null}}`},
		{`{"merge":{"o":{"c":null,"a":{"b":[3]}}}}`, `{"n":1,"o":{"z":1,"a":{"b":[3]},"c":null}}`},
		{`{"delete":["n",["o","a","b"]]}`, `{"o":{"z":1,"a":{}}}`},
		{`{"delete":[["o","z"],"o",["o","a"]]}`, `{"n":1}`},
		{`{"delete":[["n","x"],["x","y"],["o","z","x"],["o","x","y"]]}`, before},
		{`{"merge":{"o":{"a":{"c":3}}},"delete":[["o","a"]]}`, `{"n":1,"o":{"z":1,"a":{"c":3}}}`},
		{`{"clear":true,"attributes":{"attributes":{"$base64":"\ud800"}}}`, `{"attributes":{"$base64":"\ud800"}}`},
	} {
		cookie := r.start(before)
		r.expect(200, "POST", save, c.change, cookie)
		r.expectAttributes(cookie, c.want)
	}
}

func TestSaveRejectsBadChangeAsAWhole(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"n":1}`)
	for _, field := range []string{
		`"n":2`, `"idle":"1ms"`, `"seen":"!"`, `"logoutOthers":true`, `"remember":true`,
		`"secret":"` + rand.Text() + `"`, `"delete":[[]]`, `"delete":[null]`, `"delete":[["a",1]]`,
		`"delete":[[` + series(`"%d"`, maxPatchDepth+1) + `]]`,
		`"binary":{"a":[-1,1]}`, `"binary":{"a":[0,-1]}`, `"binary":{"a":[3,2]}`, `"binary":{"a":[0,3],"b":[0,3]}`,
		`"binary":{"a":[9223372036854775807,1]}`, `"binary":{"a":null}`, `"binary":{"a":[null,1]}`,
		`"binary":{"a":[0]}`, `"binary":{"a":[0,1,2]}`, `"binary":{"\ud800":[0,1]}`,
	} {
		r.expectProblem(400, "bad-request", "POST", save, `{"clear":true,`+field+"}\n1234", cookie,
			"Content-Type: "+binaryType)
	}
	for _, route := range []string{"PATCH /v1/session", "PUT /v1/session", "POST /v1/session/append"} {
		method, path, _ := strings.Cut(route, " ")
		r.expectProblem(400, "bad-request", method, path, `{"attributes":{"n":2}}`, cookie)
	}
	r.expectAttributes(cookie, `{"n":1}`)
}

func TestSaveRefusesTheFieldRequire(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"o":{}}`)
	got := r.expect(400, "POST", save, `{"require":{"o":{}},"merge":{"o":{"b":1}}}`, cookie).text
	if !strings.Contains(got, `nknown field \"require\"`) {
		t.Errorf("got %s, want the error for an unknown field", got)
	}
	r.expectAttributes(cookie, `{"o":{}}`)
}

func TestSaveKeepsConcurrentNestedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t, 2)
		cookie := nodes[0].start(`{}`)
		var clients sync.WaitGroup
		for i := range 20 {
			clients.Go(func() { nodes[i%2].do("POST", save, fmt.Sprintf(`{"merge":{"o":{"k%d":true}}}`, i), cookie) })
		}
		clients.Wait()
		if got := nodes[0].read(cookie).text; strings.Count(got, "true") != 20 {
			t.Errorf("session = %s, want 20 members", got)
		}
	})
}

func TestLoginMergesIntoLatestValuesOfSameUser(t *testing.T) {
	nodes := newCluster(t, 2)
	for user, want := range map[string]string{"ann": `{"o":{"a":1,"b":2,"c":3}}`, "bob": `{"o":{"c":3}}`} {
		path, created := nodes[0].create(`{"user":"ann","attributes":{"o":{"a":1}}}`)
		nodes[1].expect(200, "PATCH", path, `{"o":{"b":2}}`)
		b := newBrowser(nodes[0], created)
		b.do(200, "POST", rotate, `{"user":"`+user+`","merge":{"o":{"c":3}}}`)
		b.expectAttributes("Klatch-Session: "+b.cookie.Value, want)
	}
}

func TestBinaryAttributesAreNotEncoded(t *testing.T) {
	const rest = `"attributes":{"n":1},"binary":{"a":[0,3],"b":[3,0],"c":[3,1]}}`
	r := newRig(t)
	cookie := r.start(`{}`)
	r.expect(200, "POST", save, "{"+rest+"\n\xff\n\x00x", cookie, "Content-Type: "+binaryType+"; charset=utf-8")
	r.expectAttributes(cookie, `{"a":{"$base64":"/woA"},"b":{"$base64":""},"c":{"$base64":"eA=="},"n":1}`)
	for route, want := range map[string]string{"GET /v1/session": rest, "POST /v1/session/lock": rest + "}"} {
		method, path, _ := strings.Cut(route, " ")
		got := r.expect(200, method, path, "", cookie, "Accept: "+binaryType+";q=1")
		if !strings.HasSuffix(got.text, want+"\n\xff\n\x00x") || got.header.Get("Content-Type") != binaryType {
			t.Errorf("%s = %v %q, want %s and the bytes", route, got.header, got.text, want)
		}
	}
}

func TestPreferMinimalOmitsAttributes(t *testing.T) {
	r := newRig(t)
	for _, route := range []string{"PATCH /v1/session", "POST /v1/session/add", "POST " + save, "POST " + rotate} {
		method, path, _ := strings.Cut(route, " ")
		for prefer, want := range map[string]bool{
			"return=minimal": true, `wait=1, Return = "minimal"; a`: true, "return=representation": false,
		} {
			got := r.expect(200, method, path, `{}`, r.start(`{"n":1}`), "Prefer: "+prefer)
			if (got.body["attributes"] == nil) != want || (got.header.Get("Preference-Applied") != "") != want {
				t.Errorf("%s with %s = %v %s, want minimal = %t", route, prefer, got.header, got.text, want)
			}
		}
	}
}

func TestChangeSetsTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		_, created := r.create(`{"absolute":"1h"}`)
		b := newBrowser(r, created)
		b.do(200, "POST", rotate, `{"user":"ann","remember":true,"idle":"never","absolute":"720h"}`)
		if want := 720 * 3600; b.cookie.MaxAge != want {
			t.Errorf("Max-Age = %d, want %d", b.cookie.MaxAge, want)
		}
		time.Sleep(2 * time.Hour)
		b.do(200, "POST", save, `{"idle":"default"}`)
		time.Sleep(time.Hour)
		b.do(404, "POST", save, `{"idle":"never"}`)
	})
}

func TestSaveAfterLoginNeedsProofOfEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, secret := newRig(t), rand.Text()
		old := r.start(`{}`)
		read := r.read(old)
		revalidate := "If-None-Match: " + read.header.Get("ETag")
		proof := r.expect(304, "GET", "/v1/session", "", old, revalidate).echo(proofHeader)
		r.expect(200, "POST", rotate, `{"user":"ann","secret":"`+secret+`","attributes":{"shipto":"home"}}`, old)
		time.Sleep(time.Second)

		r.expectProblem(404, "session-gone", "GET", "/v1/session", "", old, revalidate)
		r.expectProblem(409, "session-replaced", "PATCH", "/v1/session", `{"a":1}`, old)
		r.expect(409, "PATCH", "/v1/session", `{"shipto":"away"}`, old, proof)
		r.expect(200, "PATCH", "/v1/session", `{"b":1}`, old, proof)
		for range 2 {
			got := r.expect(200, "POST", save, `{"attributes":{"c":1}}`, old, proof, opKey)
			setsCookie := got.header[setCookieHeader] != nil
			if got.body["replaced"] != true || setsCookie || strings.Contains(got.text, "home") {
				t.Errorf("save = %v %s, want the old state, replaced, without a cookie", got.header, got.text)
			}
		}
		r.expectAttributes("Klatch-Session: "+secret, `{"b":1,"c":1,"shipto":"home"}`)
	})
}

func TestCreateWarnsOnlyAboutTheNodesOwnCookie(t *testing.T) {
	for body, want := range map[string]bool{
		`{}`:                                   true,
		`{"secret":"` + rand.Text() + `"}`:     false,
		`{"weakSecret":"` + rand.Text() + `"}`: false,
	} {
		r, warned := newRig(t), false
		r.tenant.Policy.OnPlainHTTP = func(*http.Request) { warned = true }
		request := httptest.NewRequest(http.MethodPost, "http://localhost/v1/sessions", strings.NewReader(body))
		response := httptest.NewRecorder()
		r.api.Admin(nil).ServeHTTP(response, request)
		if response.Code != http.StatusCreated || warned != want {
			t.Errorf("POST %s = %d with a warning: %t, want 201 and %t", body, response.Code, warned, want)
		}
	}
}

func TestReuseOfDeletedSecretIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		secret := rand.Text()
		create := `{"secret":"` + secret + `"}`
		r.expect(201, "POST", "/v1/sessions", create)
		live := r.expectProblem(409, "session-exists", "POST", "/v1/sessions", create, opKey)
		if live.body["ended"] != nil || strings.Contains(live.text, "Redis") {
			t.Errorf("for a live session: got %s, want no mention of its end", live.text)
		}

		r.expect(204, "DELETE", "/v1/session", "", "Klatch-Session: "+secret)
		time.Sleep(11*time.Minute - time.Second)
		ended := r.expectProblem(409, "session-exists", "POST", "/v1/sessions", create, opKey)
		for _, want := range []string{`"ended":true`, "logouts final", "eleven minutes", "Redis port"} {
			if !strings.Contains(ended.text, want) {
				t.Errorf("for a deleted session: got %s, want %s in it", ended.text, want)
			}
		}
		time.Sleep(2 * time.Second)
		r.expect(201, "POST", "/v1/sessions", create, opKey)
	})
}

func TestSuppliedSecretMakesRetriesIdempotent(t *testing.T) {
	nodes := newCluster(t, 2)
	r := nodes[0]
	for _, secret := range []string{"8e03978e-40d5-43e8-bc93-6894a57f9324", "1A530637289A03B07199A44E8D531427"} {
		create, cookie := `{"secret":"`+secret+`"}`, "Klatch-Session: "+secret
		r.expectProblem(404, "session-gone", "POST", save, `{"attributes":{"n":1}}`, cookie)
		r.expectProblem(400, "bad-request", "POST", "/v1/sessions", create, cookie)
		expectSame(t, r.expect(201, "POST", "/v1/sessions", create), nodes[1].do("POST", "/v1/sessions", create))
		r.expectProblem(409, "session-exists", "POST", "/v1/sessions", create, opKey)
		r.expectProblem(400, "bad-request", "POST", rotate, create, cookie)

		login := `{"user":"ann","secret":"new` + secret + `"}`
		expectSame(t, r.expect(200, "POST", rotate, login, cookie), nodes[1].do("POST", rotate, login, cookie))
		r.expect(204, "DELETE", "/v1/session", "", "Klatch-Session: new"+secret)
		r.expectProblem(409, "session-exists", "POST", rotate, login, cookie)
		r.expectProblem(409, "session-exists", "POST", "/v1/sessions", create)
	}
	for _, secret := range []string{"short", rand.Text() + ".n1", strings.Repeat("a", 129)} {
		r.expectProblem(400, "bad-request", "POST", "/v1/sessions", `{"secret":"`+secret+`"}`)
	}
	r.expectProblem(400, "bad-request", "POST", "/v1/sessions", `{}`, opKey)
	r.expectProblem(400, "bad-request", "POST", rotate, `{}`, opKey, r.start(`{}`))
}

func TestSaveBindsUserOnlyToFreshSecret(t *testing.T) {
	r, secret := newRig(t), rand.Text()
	cookie := "Klatch-Session: " + secret
	last := r.expect(200, "POST", rotate, `{"secret":"`+secret+`"}`, r.start(`{}`))
	r.expectProblem(409, "rotation-required", "POST", save, `{"user":"ann"}`, cookie, r.read(cookie).echo(proofHeader))
	for _, step := range []struct {
		change  string
		devices int
	}{{`{"attributes":{"n":1}}`, 0}, {`{"user":"ann"}`, 1}, {`{"user":""}`, 0}} {
		proof := last.echo(proofHeader)
		for range 2 {
			last = r.expect(200, "POST", save, step.change, cookie, proof, opKey)
		}
		if got := r.expect(200, "GET", "/v1/users/ann/sessions", ""); strings.Count(got.text, `"id"`) != step.devices {
			t.Errorf("after %s: %s, want %d sessions", step.change, got.text, step.devices)
		}
	}
	r.expectAttributes(cookie, `{"n":1}`)
}

func TestRotateLogsOutOtherDevices(t *testing.T) {
	r := newRig(t)
	other, _ := r.create(`{"user":"ann"}`)
	old, created := r.create(`{"user":"ann","attributes":{"n":1}}`)
	b := newBrowser(r, created)
	b.do(200, "POST", rotate, `{"logoutOthers":true}`)
	r.expectAttributes("Klatch-Session: "+b.cookie.Value, `{"n":1}`)
	for path, want := range map[string]any{other: nil, old: true} {
		if got := r.expectProblem(404, "session-gone", "GET", path, ""); got.body["replaced"] != want {
			t.Errorf("GET = %s, want replaced = %v", got.text, want)
		}
	}
}

func TestSaveIsAppliedOnceInOneStoreCall(t *testing.T) {
	other := newRig(t)
	counted := fake.NewStore(other.store)
	r := newRigOn(t, counted, 2)
	cookie := r.start(`{}`)
	lock := r.expect(200, "POST", "/v1/session/lock", "", cookie).echo(lockHeader)
	var calls atomic.Int32
	counted.Inject(fake.Get|fake.Put|fake.Transact, func(op *fake.Op) error {
		calls.Add(1)
		return op.Apply()
	})
	version := r.expect(200, "GET", "/v1/session", "", cookie).body["version"]
	first := r.expect(200, "POST", save+"?release", `{"attributes":{"n":0}}`, cookie, lock, opKey)
	if calls.Load() != 1 || first.body["previous"] != version {
		t.Errorf("read and save = %s in %d store calls, want previous = %s in 1", first.text, calls.Load(), version)
	}
	for i := 1; i < 32; i++ {
		other.expect(200, "POST", save, fmt.Sprintf(`{"attributes":{"n":%d}}`, i), cookie, opKey)
	}
	for _, node := range []*rig{r, other} {
		node.expect(200, "POST", save, `{"attributes":{"n":1}}`, cookie, opKey)
		again := node.expect(200, "POST", save+"?release", `{"attributes":{"n":0}}`, cookie, lock, opKey)
		if again.body["previous"] != nil {
			t.Errorf("retry = %s, want no previous version", again.text)
		}
	}
	r.expectAttributes(cookie, `{"n":31}`)
}

func TestSaveFollowsConflictSetting(t *testing.T) {
	r := newRig(t)
	r.api.Service.Tenants.(only).Sessions = *r.manager.ForTenant("strict", sessiondb.Settings{Conflict: rules.Strict})
	cookie := r.start(`{"changed":1,"deleted":1,"mine":1}`)
	seen := r.read(cookie).body["seen"]
	r.expect(200, "PATCH", "/v1/session", `{"changed":2,"deleted":null,"added":2}`, cookie)
	for i := range 3 {
		for _, change := range []string{`"attributes":{"deleted":3}`, `"merge":{"added":3}`, `"delete":["changed"]`} {
			r.expectProblem(http.StatusConflict, "conflict", "POST", save,
				fmt.Sprintf(`{"seen":%q,%s}`, seen, change), cookie)
		}
		change := fmt.Sprintf(`{"seen":%q,"attributes":{"mine":%d}}`, seen, i)
		r.expect(200, "POST", save, change, cookie, minimal, opKey)
		seen = r.expect(200, "POST", save, change, cookie, minimal, opKey).body["seen"]
	}
	r.expectAttributes(cookie, `{"added":2,"changed":2,"mine":2}`)
}

func TestClearAndLoginFollowConflictSetting(t *testing.T) {
	r := newRig(t)
	r.api.Service.Tenants.(only).Sessions = *r.manager.ForTenant("strict", sessiondb.Settings{Conflict: rules.Strict})
	for _, c := range []struct {
		path, change string
		want         int
	}{
		{save, `"clear":true`, 409},
		{save, `"user":"","delete":["theirs"]`, 409},
		{save, `"user":"","attributes":{"mine":2}`, 200},
		{rotate, `"clear":true`, 409},
		{rotate, `"user":"ann","merge":{"theirs":2}`, 409},
		{rotate, `"secret":"` + rand.Text() + `","attributes":{"mine":2}`, 200},
		{save + "?conflict=merge", `"user":"","clear":true`, 200},
	} {
		cookie := r.start(`{"mine":1}`)
		change := fmt.Sprintf(`{"seen":%q,%s}`, r.read(cookie).body["seen"], c.change)
		r.expect(200, "PATCH", "/v1/session", `{"theirs":1}`, cookie)
		if c.want == 200 { // a retry does not conflict with its own write
			r.expect(200, "POST", c.path, change, cookie, opKey)
			r.expect(200, "POST", c.path, change, cookie, opKey)
		} else {
			r.expectProblem(c.want, "conflict", "POST", c.path, change, cookie)
			r.expectAttributes(cookie, `{"mine":1,"theirs":1}`)
		}
	}
}

func TestBadRequestMasksAttributeName(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{}`)
	for _, got := range []testResponse{
		r.expect(400, "POST", "/v1/session/add", `{"state_4f9c2e71b8":"one"}`, cookie),
		r.expect(400, "POST", save, `{"attributes":{"state_4f9c2e71b8\ud800":1}}`, cookie),
		r.expect(400, "POST", save, `{"binary":{"state_4f9c2e71b8":[0,9]}}`+"\n", cookie, "Content-Type: "+binaryType),
	} {
		if want := `"state_*"`; !strings.Contains(fmt.Sprint(got.body["detail"]), want) {
			t.Errorf("got %s, want a detail with %s", got.text, want)
		}
	}
}
