//go:build e2e && linux

package lifecycle

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// counterAPI implements a counter on one of klatch's APIs.
type counterAPI struct {
	name       string
	idempotent bool // increments with the same key are applied once
	hasLatest  bool // read can bypass the node's cache
	increment  func(p *process, key string) (int, error)
	read       func(p *process, latest bool) (int, error)
}

// boundedCounters is a workload of counters that use a constant amount of space.
func boundedCounters(c *clients) {
	c.addCounters(lockedCounter, documentCounter, transactionCounter, redisCounter)
}

// growingCounters is a workload of counters whose every increment leaves a record or an attribute behind.
func growingCounters(c *clients) { c.addCounters(sessionCounter, cookieCounter) }

type sessionJSON struct {
	ID         string
	Attributes struct{ N int }
}

// callJSON calls the HTTP API and decodes the response.
func callJSON[T any](p *process, method, path, body string, headers ...string) (decoded T, err error) {
	timeout := requestTimeout
	if method == http.MethodGet {
		timeout = probeTimeout
	}
	got, err := p.call(timeout, method, apiPort+path, body, headers...)
	if err != nil {
		return decoded, err
	}
	return decoded, json.Unmarshal(got.body, &decoded)
}

func consistency(latest bool) string {
	if latest {
		return "?consistency=latest"
	}
	return ""
}

func newSessionCounter(s *site, p *process, name string) (api counterAPI, path string) {
	created, err := callJSON[sessionJSON](p, http.MethodPost, "/v1/sessions", `{"attributes":{"n":0}}`)
	s.check(err)
	path = "/v1/sessions/" + created.ID
	return counterAPI{name: name, hasLatest: true, read: func(p *process, latest bool) (int, error) {
		got, err := callJSON[sessionJSON](p, http.MethodGet, path+consistency(latest), "")
		return got.Attributes.N, err
	}}, path
}

// sessionCounter retries each increment with its Idempotency-Key until a node acknowledges it.
func sessionCounter(s *site, p *process) counterAPI {
	api, path := newSessionCounter(s, p, "session with Idempotency-Key")
	api.idempotent = true
	api.increment = func(p *process, key string) (int, error) {
		got, err := callJSON[sessionJSON](p, http.MethodPost, path+"/add", `{"n":1}`, "Idempotency-Key",
			strconv.Quote(key))
		return got.Attributes.N, err
	}
	return api
}

// lockedCounter reads and writes under the session's lock.
func lockedCounter(s *site, p *process) counterAPI {
	api, path := newSessionCounter(s, p, "locked session")
	api.increment = func(p *process, _ string) (int, error) { return incrementUnderLock(p, path) }
	return api
}

// incrementUnderLock returns the new value, or 0 and an error.
func incrementUnderLock(p *process, path string) (int, error) {
	lock, err := callJSON[struct {
		Token   string
		Session sessionJSON
	}](p, http.MethodPost, path+"/lock", `{"ttl":"2s","wait":"3s"}`)
	if err != nil {
		return 0, err
	}
	body := fmt.Sprintf(`{"n":%d}`, lock.Session.Attributes.N+1)
	got, err := callJSON[sessionJSON](p, http.MethodPatch, path+"?release", body, "Klatch-Lock", lock.Token)
	return got.Attributes.N, err
}

// newCookie creates a session with one attribute through the Go middleware.
func (s *site) newCookie(p *process) string {
	created, err := p.call(requestTimeout, http.MethodPost, appPort+"/app?attributes=1&size=1", "")
	s.check(err)
	return created.cookie()
}

// addInSession adds 1 to an attribute in a request that takes at least the given time, and returns the new value.
func addInSession(p *process, cookie string, takes time.Duration) (int, error) {
	path := fmt.Sprint("/app?name=n&add=1&sleep=", takes.Milliseconds())
	got, err := p.call(healLimit, http.MethodPut, appPort+path, "", "Cookie", cookie)
	if err != nil {
		return 0, err
	}
	var saved struct {
		Value int `json:",string"`
	}
	err = json.Unmarshal(got.body, &saved)
	return saved.Value, err
}

// cookieCounter uses the Go middleware. Its value is the number of attributes added to a session.
func cookieCounter(s *site, p *process) counterAPI {
	cookie := s.newCookie(p)
	count := func(got response, err error) (int, error) {
		var page struct{ Attributes int }
		if err == nil {
			err = json.Unmarshal(got.body, &page)
		}
		return page.Attributes - 1, err
	}
	return counterAPI{
		name: "session behind the middleware",
		increment: func(p *process, key string) (int, error) {
			return count(p.call(requestTimeout, http.MethodPut, appPort+"/app?value=1&name="+key[:8], "", "Cookie",
				cookie))
		},
		read: func(p *process, _ bool) (int, error) {
			return count(p.call(probeTimeout, http.MethodGet, appPort+"/app", "", "Cookie", cookie))
		},
	}
}

func readDocument(p *process, id string, latest bool) (value int, etag string, err error) {
	got, err := p.call(probeTimeout, http.MethodGet, apiPort+"/v1/documents/"+id+consistency(latest), "")
	if err != nil {
		return 0, "", err
	}
	value, err = strconv.Atoi(string(got.body))
	return value, got.header.Get("ETag"), err
}

func newDocumentCounter(s *site, p *process, id string) counterAPI {
	_, err := p.call(requestTimeout, http.MethodPut, apiPort+"/v1/documents/"+id, "0")
	s.check(err)
	return counterAPI{name: id, hasLatest: true, read: func(p *process, latest bool) (int, error) {
		value, _, err := readDocument(p, id, latest)
		return value, err
	}}
}

// documentCounter uses If-Match on a possibly stale read.
func documentCounter(s *site, p *process) counterAPI {
	api := newDocumentCounter(s, p, "document")
	api.increment = func(p *process, _ string) (int, error) {
		value, etag, err := readDocument(p, "document", false)
		if err == nil {
			_, err = p.call(requestTimeout, http.MethodPut, apiPort+"/v1/documents/document", fmt.Sprint(value+1),
				"If-Match", etag)
		}
		return value + 1, err
	}
	return api
}

// transactionCounter reads one document and updates it atomically with a second one, which readers check.
func transactionCounter(s *site, p *process) counterAPI {
	newDocumentCounter(s, p, "source")
	api := newDocumentCounter(s, p, "transaction")
	api.increment = func(p *process, _ string) (int, error) {
		value, etag, err := readDocument(p, "source", true)
		if err == nil {
			_, err = p.call(requestTimeout, http.MethodPost, apiPort+"/v1/transactions", fmt.Sprintf(
				`{"writes":[{"document":"source","ifMatch":%s,"json":%d},{"document":"transaction","json":%[2]d}]}`,
				etag, value+1))
		}
		return value + 1, err
	}
	return api
}

func redisCounter(s *site, p *process) counterAPI {
	_, err := p.redis(requestTimeout, "SETNX", "counter", 0)
	s.check(err)
	return counterAPI{
		name:      "Redis key",
		increment: func(p *process, _ string) (int, error) { return p.redis(requestTimeout, "INCR", "counter") },
		read:      func(p *process, _ bool) (int, error) { return p.redis(probeTimeout, "GET", "counter") },
	}
}

// churnAPI creates and deletes one kind of record. read returns nil if the node serves the record.
type churnAPI struct {
	name   string
	create func(p *process) (id string, err error)
	read   func(p *process, id string) error
	remove func(p *process, id string) error
}

var churnAPIs = []churnAPI{
	{name: "logout", create: logIn, read: readSession, remove: logOut},
	{name: "logout everywhere", create: logIn, read: readSession, remove: func(p *process, id string) error {
		user, _, _ := strings.Cut(id, "/")
		return deletePath(p, "/v1/users/"+user+"/sessions")
	}},
	{
		name: "deleted document",
		create: func(p *process) (string, error) {
			id := rand.Text()
			_, err := p.call(requestTimeout, http.MethodPut, apiPort+"/v1/documents/"+id, "1")
			return id, err
		},
		read: func(p *process, id string) error {
			_, _, err := readDocument(p, id, false)
			return err
		},
		remove: func(p *process, id string) error { return deletePath(p, "/v1/documents/"+id) },
	},
}

// logIn creates a session for a new user and returns "USER/SESSION".
func logIn(p *process) (string, error) {
	user := rand.Text()
	created, err := callJSON[sessionJSON](p, http.MethodPost, "/v1/sessions", `{"user":"`+user+`"}`)
	return user + "/" + created.ID, err
}

func logOut(p *process, id string) error {
	_, session, _ := strings.Cut(id, "/")
	return deletePath(p, "/v1/sessions/"+session)
}

func readSession(p *process, id string) error {
	_, session, _ := strings.Cut(id, "/")
	_, err := callJSON[sessionJSON](p, http.MethodGet, "/v1/sessions/"+session, "")
	return err
}

func deletePath(p *process, path string) error {
	_, err := p.call(requestTimeout, http.MethodDelete, apiPort+path, "")
	return err
}
