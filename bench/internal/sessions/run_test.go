package sessions

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestRunOperationCounts(t *testing.T) {
	app, base := startFake(t, nil)
	failed, got := execute(t, base, "-t", "3", "-ct", "2", "-i", "4", "-ci", "5", "-ur", "50", "-a", "7", "-s", "20")
	if failed || got.Errors != 0 {
		t.Fatalf("failed = %t: %+v", failed, got)
	}
	if n := got.Operations[create].Count; n != 12 {
		t.Errorf("%d CREATE, want 12", n)
	}
	if n := got.Operations[remove].Count; n != 12 {
		t.Errorf("%d DELETE, want 12", n)
	}
	if n := got.Operations[refresh].Count + got.Operations[update].Count; n != 120 {
		t.Errorf("%d REFRESH and UPDATE, want 120", n)
	}
	if len(app.sessions) != 0 {
		t.Errorf("%d sessions are left", len(app.sessions))
	}
}

func TestRunReportsWaitsForSharedSessions(t *testing.T) {
	_, base := startFake(t, only(http.MethodGet, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"version":"100","attributes":10,"came":1000,"began":3000,"ended":4000}`))
	}))
	if _, alone := execute(t, base, "-ur", "0", "-ci", "5"); alone.Waits.Count != 0 {
		t.Errorf("unexpected result %+v", alone.Waits)
	}
	_, shared := execute(t, base, "-ur", "0", "-ci", "5", "-ct", "2")
	if shared.Waits.Count != 10 || shared.Waits.P99 != 2 {
		t.Errorf("unexpected result %+v", shared.Waits)
	}
}

func TestRunSendsOptions(t *testing.T) {
	app, base := startFake(t, nil)
	if failed, got := execute(t, base, "-a", "1", "-s", "12", "-os", "3", "-ur", "100"); failed {
		t.Fatalf("unexpected result %+v", got)
	}
	want := []string{
		`^POST attributes=1&size=12&sleep=3$`, `^PUT name=a0&sleep=3&value=[A-Z]{12}$`, `^DELETE sleep=3$`,
	}
	for i, pattern := range want {
		if !regexp.MustCompile(pattern).MatchString(app.requests[i]) {
			t.Errorf("request %d is %q, want %s", i, app.requests[i], pattern)
		}
	}
}

func TestRunCountsErrorsByKind(t *testing.T) {
	reply := func(version, attributes int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { respond(w, version, attributes) }
	}
	text := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
	}
	hangUp := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := w.(http.Hijacker).Hijack()
		if err == nil {
			conn.Close()
		}
	}
	for name, c := range map[string]struct {
		method    string
		misbehave http.HandlerFunc
		kind      string
		sample    string
	}{
		"stale":          {http.MethodGet, reply(99, 10), "STALE", "version 99 to a request with version 100"},
		"server error":   {http.MethodPut, text(500, "out of\nlemons"), "STATUS 500", "out of lemons"},
		"gone":           {http.MethodDelete, text(404, ""), "STATUS 404", ""},
		"redirect":       {http.MethodGet, http.RedirectHandler("/", http.StatusFound).ServeHTTP, "STATUS 302", ""},
		"no JSON":        {http.MethodGet, text(200, "<html>"), "BODY", ""},
		"lost attribute": {http.MethodGet, reply(100, 9), "ATTRIBUTES", "9 attributes, want 10"},
		"no cookie":      {http.MethodPost, reply(100, 10), "COOKIE", ""},
		"hangs up":       {http.MethodPut, hangUp, "TRANSPORT", ""},
		// net/http would retry a GET that fails on a reused connection, and CREATE has used this one.
		"hangs up on GET": {http.MethodGet, hangUp, "TRANSPORT", ""},
		"truncated body": {http.MethodGet, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte(`{"node"`))
		}, "TRANSPORT", ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, base := startFake(t, only(c.method, c.misbehave))
			percent := "0"
			if c.method == http.MethodPut {
				percent = "100"
			}
			failed, got := execute(t, base, "-ur", percent)
			if !failed || got.Errors != 1 || got.Kinds[c.kind] != 1 {
				t.Errorf("failed = %t, %+v; want one %s", failed, got, c.kind)
			}
			if len(got.Samples) != 1 || !strings.Contains(got.Samples[0], c.sample) ||
				strings.Contains(got.Samples[0], "\n") {
				t.Errorf("samples %q, want %q in one line", got.Samples, c.sample)
			}
		})
	}
}

// The application has two cookies of its own, and no versions.
func TestRunCountsLostUpdatesOfAnyApplication(t *testing.T) {
	for name, c := range map[string]struct {
		attributes int
		loses      bool
	}{
		"keeps updates":               {7, false},
		"children share an attribute": {2, false},
		"loses updates":               {7, true},
	} {
		t.Run(name, func(t *testing.T) {
			var values sync.Map
			_, base := startFake(t, func(w http.ResponseWriter, r *http.Request) bool {
				switch {
				case r.Method == http.MethodPost:
					w.Header()["Set-Cookie"] = []string{"JSESSIONID=C0FFEE; Path=/", "ROUTE=.n1"}
				case len(r.Cookies()) != 2:
					w.WriteHeader(http.StatusNotFound)
				case r.Method == http.MethodPut && !c.loses:
					values.Store(r.FormValue("name"), r.FormValue("value"))
				}
				value, _ := values.LoadOrStore(r.FormValue("name"), "initial")
				_ = json.NewEncoder(w).Encode(map[string]any{"attributes": c.attributes, "value": value})
				return true
			})
			failed, got := execute(t, base, "-ct", "3", "-ci", "100", "-ur", "20", "-a", strconv.Itoa(c.attributes))
			lost, updates := got.Kinds["LOST"], got.Operations[update].Count
			if failed != c.loses || got.Errors != lost || lost > updates {
				t.Errorf("got %v for %d updates, want losses: %t, and no other errors", got.Kinds, updates, c.loses)
			}
		})
	}
}

func TestRunNeverRetries(t *testing.T) {
	var reads atomic.Int32
	_, base := startFake(t, only(http.MethodGet, func(http.ResponseWriter, *http.Request) {
		reads.Add(1)
		panic(http.ErrAbortHandler) // the connection closes without a response
	}))
	execute(t, base, "-ur", "0")
	if n := reads.Load(); n != 1 {
		t.Errorf("the server saw %d requests, want 1", n)
	}
}

func TestRunDeletesInvalidSession(t *testing.T) {
	app, base := startFake(t, nil)
	app.misbehave = func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost {
			r.URL.RawQuery = "attributes=1"
		}
		return false
	}
	failed, got := execute(t, base, "-a", "2")
	if !failed || got.Kinds["ATTRIBUTES"] != 1 || got.Operations[remove].Count != 1 {
		t.Errorf("failed = %t: %+v", failed, got)
	}
	if len(app.sessions) != 0 {
		t.Error("the session is left")
	}
}

// Two children update at the same time, and the response with the older version arrives last. Later requests must still
// send the newer version.
func TestRunKeepsHighestVersion(t *testing.T) {
	const newer, older = 300, 200
	var updates atomic.Int32
	newerSent := make(chan struct{})
	app, base := startFake(t, nil)
	app.misbehave = func(w http.ResponseWriter, r *http.Request) bool {
		switch r.Method {
		case http.MethodPut:
			if updates.Add(1) == 1 {
				<-newerSent
				setCookie(w, "made-1", older)
				respond(w, older, 10)
			} else {
				setCookie(w, "made-1", newer)
				respond(w, newer, 10)
				close(newerSent)
			}
			return true
		case http.MethodDelete:
			cookie, _ := r.Cookie("klatch")
			if cookie.Value != "made-1~300.n1" {
				t.Errorf("the last request carries %s, want version %d", cookie.Value, newer)
			}
			respond(w, newer, 0)
			return true
		}
		return false
	}
	if failed, got := execute(t, base, "-ct", "2", "-ur", "100"); failed {
		t.Errorf("unexpected result %+v", got)
	}
}

func TestRunDebugPrintsOperations(t *testing.T) {
	_, base := startFake(t, nil)
	var stdout, stderr bytes.Buffer
	failed, err := Main(t.Context(), "test", []string{"-b", base, "-d", "-ct", "2", "-ur", "0"}, &stdout, &stderr)
	if failed || err != nil {
		t.Fatalf("Main() = %t, %v, want false, nil: %s", failed, err, stderr.String())
	}
	line := regexp.MustCompile(`(?m)^\d\d:\d\d:\d\d\.\d{3} \(parent-1\|child-2\): REFRESH res=n1:8d85aaaa time=\d+$`)
	if !line.MatchString(stdout.String()) {
		t.Errorf("no line like %s in\n%s", line, stdout.String())
	}
}

func TestRunDebugKeepsJSONValid(t *testing.T) {
	_, base := startFake(t, nil)
	var stdout, stderr bytes.Buffer
	Main(t.Context(), "test", []string{"-b", base, "-d", "-o", "json"}, &stdout, &stderr)
	if !json.Valid(stdout.Bytes()) || !strings.Contains(stderr.String(), "CREATE res=") {
		t.Errorf("stdout %q, stderr %q", stdout.String(), stderr.String())
	}
}

func TestRunInterruptedReportsPartialResult(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	app, base := startFake(t, nil)
	var reads atomic.Int32
	app.misbehave = func(http.ResponseWriter, *http.Request) bool {
		if reads.Add(1) == 10 {
			interrupt()
		}
		return false
	}
	var stdout, stderr bytes.Buffer
	failed, _ := Main(ctx, "test", []string{"-b", base, "-i", "1000000", "-ur", "0"}, &stdout, &stderr)
	if !failed || !strings.HasPrefix(stdout.String(), "interrupted") {
		t.Errorf("failed = %t:\n%s", failed, stdout.String())
	}
	if !strings.Contains(stdout.String(), "ERRORS: 0\n") || !strings.Contains(stdout.String(), "CREATE count: ") {
		t.Errorf("want no errors and partial results, got:\n%s", stdout.String())
	}
}

func TestRunUnreachableServer(t *testing.T) {
	failed, got := execute(t, "http://127.0.0.1:1")
	if !failed || got.Kinds["TRANSPORT"] != 1 || len(got.Operations) != 0 {
		t.Errorf("failed = %t: %+v", failed, got)
	}
}
