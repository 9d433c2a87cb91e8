//go:build e2e && linux

package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// cacheCommand is what an application does next. See doc.go for the protocol.
type cacheCommand struct {
	ID     string                 `json:"id"`
	Op     string                 `json:"op"`
	Cache  string                 `json:"cache,omitempty"`
	Args   []string               `json:"args,omitempty"`
	Values map[string]cachedValue `json:"values,omitempty"`
}

// message is what an application posts about a command: its result, or the start of a load function.
type message struct {
	Values map[string]cachedValue
	Error  string
	Load   []string

	reply chan cacheCommand
}

func (s *cacheSite) newID() string { return fmt.Sprint(s.lastID.Add(1)) }

// newInbox returns a new ID, and the messages that are posted to it.
func (s *cacheSite) newInbox() (id string, messages <-chan message) {
	id, inbox := s.newID(), make(chan message)
	s.inboxes.Store(id, inbox)
	return id, inbox
}

func (s *cacheSite) serveMessage(w http.ResponseWriter, r *http.Request) {
	m := message{reply: make(chan cacheCommand, 1)}
	inbox, ok := s.inboxes.Load(path.Base(r.URL.Path))
	if !ok || json.NewDecoder(r.Body).Decode(&m) != nil {
		panic(http.ErrAbortHandler)
	}
	select {
	case inbox.(chan message) <- m:
	case <-r.Context().Done():
	}
	select {
	case command := <-m.reply:
		_ = json.NewEncoder(w).Encode(command) // fails if the server has been killed
	case <-r.Context().Done():
	}
}

// The paths at which a handler can run.
const (
	inRequest = "/cache/request"
	inJob     = "/cache/job"
)

var (
	errHandlerEnded = errors.New("the handler has ended")
	errLoadFailed   = errors.New("the database is busy")
)

// cacheHandler is a handler or a load function in an application, which waits for the test's next command. It checks
// each value that it reads.
type cacheHandler struct {
	t     *testing.T
	site  *cacheSite
	name  string
	job   bool
	ended <-chan struct{} // is closed after the response, or the failure of the request
	reply chan<- cacheCommand

	required    minVersions
	failedLoads int                    // how many loads had failed when the request began
	seen        map[string]cachedValue // what the request has read, by entry; its loads use these as parts
}

// begin sends a request to a server, and returns once its handler is running. The caller must call end.
func (s *cacheSite) begin(t *testing.T, index int, route string) *cacheHandler {
	return s.beginAs(t, index, route, nil)
}

// beginAs is like begin for a visitor with a session. Unlike a cache, a session may be unavailable during a fault. The
// handler then does not run.
func (s *cacheSite) beginAs(t *testing.T, index int, route string, session []*http.Cookie) *cacheHandler {
	server := s.servers[index].Load()
	id, inbox := s.newInbox()
	defer s.inboxes.Delete(id)
	ended := make(chan struct{})
	h := &cacheHandler{
		t: t, site: s, job: route == inJob, ended: ended, reply: make(chan cacheCommand, 1),
		name:     fmt.Sprintf("%s %s (%s, %s)", path.Base(route), id, server.Name, time.Now().Format("05.000")),
		required: s.shop.required(), failedLoads: s.shop.count("failed loads"), seen: map[string]cachedValue{},
	}
	b := server.browser(t, session)
	var began atomic.Bool
	go func() {
		defer close(ended)
		p := b.try("GET " + route + "?id=" + id)
		if session != nil && p.status == http.StatusServiceUnavailable {
			s.shop.add("unavailable sessions", 1)
			return
		}
		if p.status != http.StatusOK && !server.killed.Load() && !errors.Is(t.Context().Err(), context.Canceled) {
			t.Errorf("%s: %s, want 200 (its handler has begun: %t)", h.name, p.summary, began.Load())
		}
	}()
	select {
	case m := <-inbox:
		began.Store(true)
		h.reply = m.reply
	case <-ended:
	}
	return h
}

// send sends a command, unless the request has ended.
func (h *cacheHandler) send(command cacheCommand) {
	select {
	case h.reply <- command:
	case <-h.ended:
	}
}

// end lets the handler return, and waits for the response.
func (h *cacheHandler) end() {
	h.send(cacheCommand{Op: "return"})
	<-h.ended
}

// run runs a command. For each load function that the command starts, it calls load on another goroutine.
func (h *cacheHandler) run(command cacheCommand, load func(message)) (map[string]cachedValue, error) {
	id, inbox := h.site.newInbox()
	defer h.site.inboxes.Delete(id)
	var loads sync.WaitGroup
	defer loads.Wait()
	command.ID = id
	h.send(command)
	for {
		select {
		case <-h.ended:
			return nil, errHandlerEnded
		case m := <-inbox:
			if m.Load != nil {
				loads.Go(func() { load(m) })
				continue
			}
			h.reply = m.reply
			if m.Error != "" {
				return nil, errors.New(m.Error)
			}
			return m.Values, nil
		}
	}
}

// get reads entries of one cache, and returns how many of them it had to load. Each load calls beforeReturn, if that is
// not nil, once it has read its data. The load fails if beforeReturn does.
func (h *cacheHandler) get(beforeReturn func() error, entries ...entry) (loaded int) {
	if h.job { // each call is like a request of its own
		h.required = h.site.shop.required()
		clear(h.seen)
	}
	command := cacheCommand{Op: "getMany", Cache: entries[0].cache}
	if len(entries) == 1 {
		command.Op = "get"
	}
	for _, e := range entries {
		command.Args = append(command.Args, e.key)
	}
	var mu sync.Mutex // guards loaded
	caller := *h
	values, err := h.run(command, func(m message) {
		isCached := func(e entry) bool { return !slices.Contains(m.Load, e.key) }
		missing := slices.DeleteFunc(slices.Clone(entries), isCached)
		mu.Lock()
		loaded += len(missing)
		mu.Unlock()
		loader := caller
		loader.job = false
		loader.reply = m.reply
		loader.seen = maps.Clone(caller.seen)
		loader.send(loader.load(missing, beforeReturn))
	})
	if err != nil {
		h.checkFailure(entries[0], err)
		return loaded
	}
	h.site.shop.add("reads", len(entries))
	h.site.shop.add("hits", len(entries)-loaded)
	for _, e := range entries {
		h.checkValue(e, values[e.key])
		h.seen[e.String()] = values[e.key]
	}
	return loaded
}

// load is the application's load function. It returns the command that ends that function.
func (h *cacheHandler) load(entries []entry, beforeReturn func() error) cacheCommand {
	shop, id := h.site.shop, h.site.newID()
	fail := func() cacheCommand {
		shop.add("failed loads", 1)
		return cacheCommand{Op: "throw", Args: []string{errLoadFailed.Error()}}
	}
	values := map[string]cachedValue{}
	for _, e := range entries {
		value := cachedValue{Entry: e.String(), Load: id, Versions: map[int]int{}}
		if e.parts == nil {
			value.Versions[e.row] = shop.version(e.row)
		}
		if unseen := slices.DeleteFunc(slices.Clone(e.parts), h.hasSeen); len(unseen) > 0 {
			h.get(nil, unseen...)
		}
		for _, part := range e.parts {
			if !h.hasSeen(part) {
				return fail()
			}
			maps.Copy(value.Versions, h.seen[part.String()].Versions)
		}
		for row := range value.Versions {
			value.Tags = append(value.Tags, rowTag(row))
		}
		if e.String() == translatedPage(0).String() {
			value.Padding = strings.Repeat("x", 901<<10) // too large to share, so it stays in its process
		}
		shop.logf(e.row, "%s: load %s builds %s from %v", h.name, id, e, value.Versions)
		values[e.key] = value
	}
	if beforeReturn != nil && beforeReturn() != nil {
		return fail()
	}
	return cacheCommand{Op: "return", Values: values}
}

func (h *cacheHandler) hasSeen(e entry) bool {
	_, ok := h.seen[e.String()]
	return ok
}

// checkValue is the promise: a value is no older than the invalidations that had succeeded when its request began.
func (h *cacheHandler) checkValue(e entry, got cachedValue) {
	if got.Entry != e.String() {
		h.violation(e, "got the value of %q", got.Entry)
	}
	for row, version := range got.Versions {
		if want := h.required[cacheRow{e.cache, row}]; version < want {
			h.violation(e, "got version %d of row %d from load %s, want at least %d", version, row, got.Load, want)
		}
	}
}

// checkFailure accepts only a read that has shared a failed load. No fault of klatch may fail a read.
func (h *cacheHandler) checkFailure(e entry, err error) {
	byLoad := strings.Contains(err.Error(), errLoadFailed.Error()) && h.site.shop.count("failed loads") > h.failedLoads
	if !byLoad && !errors.Is(err, errHandlerEnded) {
		h.violation(e, "failed: %v", err)
	}
}

func (h *cacheHandler) violation(e entry, format string, args ...any) {
	const maxShown = 3
	if h.site.shop.add("violations", 1) <= maxShown {
		h.t.Errorf("VIOLATION: %s of %s %s\n%s", e, h.name, fmt.Sprintf(format, args...), h.site.shop.traceOf(e.row))
	}
}

// change changes a row, and invalidates what is built from it. The products come first, since a page that is loaded
// between the two invalidations could otherwise show the old product.
func (h *cacheHandler) change(row int, how invalidation) error {
	version := h.site.shop.commit(row)
	if err := h.invalidate(cacheRow{products, row}, version, how); err != nil {
		return err
	}
	return h.invalidate(cacheRow{pages, row}, version, how)
}

// invalidate invalidates what one cache has built from a row, which has reached version.
func (h *cacheHandler) invalidate(at cacheRow, version int, how invalidation) error {
	shop, command := h.site.shop, how(at.cache, at.row)
	if command.Op == "invalidateTag" && lacksTags(h.site.application) {
		command = byKey(at.cache, at.row)
	}
	clear(h.seen)
	_, err := h.run(command, nil)
	shop.logf(at.row, "%s: %s %s %v for version %d of row %d has returned, error %v",
		h.name, command.Op, at.cache, command.Args, version, at.row, err)
	if err != nil {
		shop.add("failed invalidations", 1)
		return err
	}
	shop.add("invalidations", 1)
	shop.require(at, version)
	h.required[at] = version // a request sees its own invalidations
	return nil
}

// invalidateUnused invalidates keys that nobody reads, in one call.
func (h *cacheHandler) invalidateUnused(count int) error {
	command := cacheCommand{Op: "invalidate", Cache: products}
	for range count {
		command.Args = append(command.Args, "unused-"+h.site.newID())
	}
	_, err := h.run(command, nil)
	return err
}

// read reads entries in a request of their own, and returns how many it had to load.
func (s *cacheSite) read(t *testing.T, server int, entries ...entry) (loaded int) {
	h := s.begin(t, server, inRequest)
	defer h.end()
	return h.get(nil, entries...)
}

// change changes a row in a request of its own.
func (s *cacheSite) change(t *testing.T, server, row int, how invalidation) error {
	h := s.begin(t, server, inRequest)
	defer h.end()
	return h.change(row, how)
}
