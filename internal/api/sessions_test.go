package api

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSessionLifecycle(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{"cart":{"items":[1]}},"idle":"10m","absolute":3600,"user":"ann"}`)
	if created.header.Get("ETag") != `"`+created.body["version"].(string)+`"` ||
		created.header.Get("Klatch-Node") != "n1" {
		t.Errorf("POST headers = %v, want the version as ETag and Klatch-Node n1", created.header)
	}
	if path != "/v1/sessions/"+created.body["id"].(string) {
		t.Errorf("Location = %q, want the path of the new session", path)
	}
	for member, want := range map[string]string{"idle": "10m", "absolute": "1h", "user": "ann", "route": "n1"} {
		if created.body[member] != want {
			t.Errorf("%s is %v, want %s", member, created.body[member], want)
		}
	}
	for _, member := range []string{"created", "lastAccess"} {
		if _, err := time.Parse(time.RFC3339, created.body[member].(string)); err != nil {
			t.Errorf("%s is not an RFC 3339 time: %v", member, err)
		}
	}
	r.expect(http.StatusOK, http.MethodGet, path, "")
	r.expect(http.StatusOK, http.MethodHead, path, "")
	r.expect(http.StatusNotModified, http.MethodGet, path, "", "If-None-Match: "+created.header.Get("ETag"))
	r.expect(http.StatusOK, http.MethodGet, path+"?consistency=latest&passive=true", "")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "")
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodGet, path, "")
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPatch, path, `{"x":1}`)
}

func TestSessionDefaults(t *testing.T) {
	r := newRig(t)
	for _, body := range []string{`{}`, `{"idle":null,"attributes":null}`} {
		_, created := r.create(body)
		if created.body["idle"] != "30m" || created.body["absolute"] != "never" {
			t.Errorf("%s: idle %v, absolute %v; want 30m, never", body, created.body["idle"], created.body["absolute"])
		}
	}
}

func TestJSONSurvivesUnchanged(t *testing.T) {
	const attributes = `{"big":1234567890123456789012345678901234567890,"deep":{"a":[[[{"b":null}]]]},` +
		`"exp":1e400,"float":0.10,` +
		`"html":"<a href=\"x\">&</a>","minus":-0,"null":null,"text":"\u0000 \ud83d\ude00 ünïcode","":"empty name"}`
	r := newRig(t)
	path, _ := r.create(`{"attributes":` + attributes + `}`)
	check := func(step string) {
		t.Helper()
		var got, want struct{ Attributes map[string]json.RawMessage }
		if err := json.Unmarshal([]byte(r.expect(http.StatusOK, http.MethodGet, path, "").text), &got); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(`{"attributes":`+attributes+`}`), &want); err != nil {
			t.Fatal(err)
		}
		if !maps.EqualFunc(got.Attributes, want.Attributes,
			func(a, b json.RawMessage) bool { return string(a) == string(b) }) {
			t.Errorf("%s: got %s, want %s", step, got.Attributes, want.Attributes)
		}
	}
	check("POST")
	r.expect(http.StatusOK, http.MethodPut, path, `{"other":1}`)
	r.expect(http.StatusOK, http.MethodPut, path, attributes)
	check("PUT")
}

func TestPatchImplementsMergePatch(t *testing.T) {
	// The test cases of RFC 7396, appendix A, each applied to the attribute "v".
	for _, c := range []struct{ before, patch, after string }{
		{`{"a":"b"}`, `{"a":"c"}`, `{"a":"c"}`},
		{`{"a":"b"}`, `{"b":"c"}`, `{"a":"b","b":"c"}`},
		{`{"a":"b"}`, `{"a":null}`, `{}`},
		{`{"a":"b","b":"c"}`, `{"a":null}`, `{"b":"c"}`},
		{`{"a":["b"]}`, `{"a":"c"}`, `{"a":"c"}`},
		{`{"a":"c"}`, `{"a":["b"]}`, `{"a":["b"]}`},
		{`{"a":{"b":"c"}}`, `{"a":{"b":"d","c":null}}`, `{"a":{"b":"d"}}`},
		{`{"a":[{"b":"c"}]}`, `{"a":[1]}`, `{"a":[1]}`},
		{`["a","b"]`, `["c","d"]`, `["c","d"]`},
		{`{"a":"b"}`, `["c"]`, `["c"]`},
		{`{"a":"foo"}`, `"bar"`, `"bar"`},
		{`{"e":null}`, `{"a":1}`, `{"e":null,"a":1}`},
		{`[1,2]`, `{"a":"b","c":null}`, `{"a":"b"}`},
		{`{}`, `{"a":{"bb":{"ccc":null}}}`, `{"a":{"bb":{}}}`},
		{`{"n":1.0}`, `{"m":1e400}`, `{"n":1.0,"m":1e400}`},
	} {
		r := newRig(t)
		path, _ := r.create(`{"attributes":{"v":` + c.before + `,"w":1}}`)
		got := r.expect(http.StatusOK, http.MethodPatch, path, `{"v":`+c.patch+`,"w":null,"new":2}`).text
		if want := `"attributes":{"new":2,"v":` + c.after + `}`; !strings.Contains(got, want) {
			t.Errorf("%s patched by %s: got %s, want %s", c.before, c.patch, got, want)
		}
	}
}

func TestAddAndAppendAreAtomic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, requests = 8, 10
		first := newRig(t)
		nodes := []*rig{first, newRigOn(t, first.store, 2)} // the nodes exchange no invalidations
		path, _ := first.create(`{"attributes":{"visits":1,"cart":["pen"],"name":"ann"}}`)
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for range requests {
					for operation, body := range map[string]string{"add": `{"visits":1,"new":-1}`,
						"append": `{"cart":{"book":1}}`} {
						if a := nodes[i%2].do(http.MethodPost, path+"/"+operation, body); a.status != http.StatusOK {
							t.Errorf("POST %s = %s, want status 200", operation, a.text)
						}
					}
				}
			})
		}
		all.Wait()
		got := first.expect(http.StatusOK, http.MethodGet, path+"?consistency=latest", "").text
		cart := `["pen"` + strings.Repeat(`,{"book":1}`, callers*requests) + "]"
		want := `"attributes":{"cart":` + cart + `,"name":"ann","new":-80,"visits":81}`
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestAddAndAppendRejectInvalidInput(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{"attributes":{"n":1}}`)
	for _, body := range []string{`{"n":1.5}`, `{"n":"1"}`, `{"n":null}`, `{"n":9223372036854775808}`, `[1]`, ``} {
		r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPost, path+"/add", body)
	}
	large := `{"cart":"` + strings.Repeat("x", 4*40<<10) + `"}`
	r.expect(http.StatusOK, http.MethodPost, path+"/append", large)
	r.expectProblem(http.StatusRequestEntityTooLarge, "too-large", http.MethodPost, path+"/append", large)
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPost,
		"/v1/sessions/"+strings.Repeat("x", 27)+"/add", `{"n":1}`)
}

func TestIfMatch(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{"x":0}}`)
	first := created.header.Get("ETag")
	second := r.expect(http.StatusOK, http.MethodPatch, path, `{"x":1}`, "If-Match: "+first).header.Get("ETag")
	for _, condition := range []string{first, `"1"`, `"9223372036854775807"`, `"abc"`, `W/` + second,
		`"0` + second[1:]} {
		for _, method := range []string{http.MethodPatch, http.MethodPut} {
			a := r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", method, path, `{"x":2}`,
				"If-Match: "+condition)
			if `"`+fmt.Sprint(a.body["currentVersion"])+`"` != second {
				t.Errorf("currentVersion %v, want %s", a.body["currentVersion"], second)
			}
		}
	}
	r.expect(http.StatusOK, http.MethodPut, path, `{"x":2}`, "If-Match: *")
	for _, malformed := range []string{`"1", "2"`, "1", `"1`, " "} {
		for _, method := range []string{http.MethodPatch, http.MethodPut, http.MethodDelete} {
			r.expectProblem(http.StatusBadRequest, "bad-request", method, path, `{"x":2}`, "If-Match: "+malformed)
		}
	}
	r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", http.MethodDelete, path, "",
		"If-Match: "+second)
	current := r.expect(http.StatusOK, http.MethodGet, path, "").header.Get("ETag")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "", "If-Match: "+current)
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodDelete, path, "", "If-Match: "+current)
}

func TestKlatchAfterAcceptsAnyVersion(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{}`)
	for _, after := range []string{"0", "1", created.body["version"].(string), "9223372036854775807"} {
		r.expect(http.StatusOK, http.MethodGet, path, "", "Klatch-After: "+after)
	}
}

func TestPassiveWriteKeepsLastAccess(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{}`)
	for _, c := range []struct{ method, query string }{{http.MethodPatch, "?passive"},
		{http.MethodPut, "?passive=true"}} {
		got := r.expect(http.StatusOK, c.method, path+c.query, `{"x":"`+c.method+`"}`)
		if got.body["lastAccess"] != created.body["lastAccess"] {
			t.Errorf("%s moved lastAccess from %v to %v", c.method, created.body["lastAccess"], got.body["lastAccess"])
		}
	}
}
