package console

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// This file keeps forms from being sent twice. The console responds to every POST with a redirect, so the browser's
// history has only GETs. The node keeps the form's result for the page that follows.

const (
	resultPath = "/result"
	// maxResults limits the results that a node keeps.
	maxResults = 1000
)

// resultKey identifies a result. Only the token that has caused a result can see it.
type resultKey struct{ token, id string }

// results has the results of the latest forms. It is safe for concurrent use.
type results struct {
	mu     sync.Mutex
	latest *simplelru.LRU[resultKey, func() message] // each function waits for its result
}

func newResults() *results {
	latest, _ := simplelru.NewLRU[resultKey, func() message](maxResults, nil) // fails only if the size is not positive
	return &results{latest: latest}
}

// once returns the result with the given key. It calls produce if there is none yet.
func (all *results) once(key resultKey, produce func() message) message {
	all.mu.Lock()
	result, ok := all.latest.Get(key)
	if !ok {
		result = sync.OnceValue(produce)
		all.latest.Add(key, result)
	}
	all.mu.Unlock()
	return result()
}

// get returns the result with the given key, if there is one. It waits for an action that is still running.
func (all *results) get(key resultKey) (message, bool) {
	all.mu.Lock()
	result, ok := all.latest.Get(key)
	all.mu.Unlock()
	if !ok {
		return message{}, false
	}
	return result(), true
}

// remove forgets a result, and reports whether there was one.
func (all *results) remove(key resultKey) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.latest.Remove(key)
}

// newResultKey returns the key for the result of a form that has no ticket.
func (r request) newResultKey() resultKey { return resultKey{r.visitor.Name(), rand.Text()} }

// withoutTicket returns the request's URL without its ticket.
func (r request) withoutTicket() string {
	query := maps.Clone(r.query)
	query.Del("ticket")
	return (&url.URL{Path: r.http.URL.Path, RawQuery: query.Encode()}).String()
}

// keyOf returns the key for a ticket. It covers the whole URL, because a visitor who edits that asks another question.
func (r request) keyOf(ticket string) resultKey {
	return resultKey{r.visitor.Name(), fmt.Sprintf("%.16x", sha256.Sum256([]byte(ticket+r.withoutTicket())))}
}

// ticket returns the key for the ticket in the request's URL, or the zero value if there is none.
func (r request) ticket() resultKey {
	if !r.query.Has("ticket") {
		return resultKey{}
	}
	return r.keyOf(r.query.Get("ticket"))
}

// newTicket returns the request's URL with a new ticket, and the key for that ticket.
func (r request) newTicket() (to string, key resultKey) {
	ticket := rand.Text()
	query := maps.Clone(r.query)
	query.Set("ticket", ticket)
	return r.http.URL.Path + "?" + query.Encode(), r.keyOf(ticket)
}

// conclude responds to a POST by sending the browser to its result, which it produces unless key already has one.
func (r request) conclude(key resultKey, produce func() message) {
	result := r.console.results.once(key, produce)
	if result.Status == http.StatusOK && result.Note == "" { // the page itself shows what has happened
		r.redirect(result.Back)
		return
	}
	r.redirect(resultPath + "?id=" + url.QueryEscape(key.id))
}

// showResult shows the result whose ID is in the query.
func (r request) showResult() {
	if !r.identify() {
		r.askForLogin()
		return
	}
	result, ok := r.console.results.get(resultKey{r.visitor.Name(), r.http.URL.Query().Get("id")})
	if !ok {
		result = message{
			Status: http.StatusNotFound, Title: "No such result", Back: "/",
			Text: "Only the node that has received a form knows its result, until it restarts. " +
				"That node's log has a line for each action. Nothing was repeated.",
		}
	}
	r.show(result)
}
