package sessiondb

import (
	"errors"
	"flag"
	"testing"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit"
	"klatch/internal/testkit/serialtest"
)

var serialRuns = flag.Uint64("serial.runs", 250, "the number of generated histories for each kind of request")

// serialKind is a way in which requests use the rules.
type serialKind struct {
	conflict  rules.Conflict
	hidden    bool // like gorilla/sessions
	logsIn    bool // a rotation is an unnamed login, which also succeeds from an alias
	remote    bool // like a client of the HTTP API, whose snapshot advances only by its own writes
	unchecked bool // like an API call that names no snapshot
	actions   bool // every POST names its action, but takes no turn
	locked    bool // every POST holds the lock
	// unmarked makes a remote save under the lock count as one that has only waited for it.
	unmarked bool
}

func TestOverlappingRequestsStoreOnlySerialStates(t *testing.T) {
	testkit.Exhaustive(t)
	for name, kind := range map[string]serialKind{
		"views": {}, "strict": {conflict: rules.Strict}, "hidden reads": {hidden: true}, "logins": {logsIn: true},
		"remote": {remote: true}, "remote logins": {remote: true, logsIn: true},
		"remote with hidden reads": {remote: true, hidden: true, logsIn: true},
		"locked forms":             {locked: true}, "remote locked forms": {remote: true, locked: true},
		"locked forms with hidden reads": {remote: true, locked: true, hidden: true},
		"actions":                        {actions: true}, "remote actions": {remote: true, actions: true},
		"remote actions with hidden reads": {remote: true, actions: true, hidden: true, logsIn: true},
	} {
		t.Run(name, func(t *testing.T) {
			total, violations := kind.run(t)
			if (total.Locked > 0) != kind.locked {
				t.Errorf("got %d contended locked changes, want some if and only if forms lock", total.Locked)
			}
			if len(violations) > 0 {
				t.Errorf("got %d violations, the first: %v", len(violations), violations[0])
			}
			if (total.Merged == 0) != kind.hidden {
				t.Errorf("got %d merged states, want some if and only if reads are observed", total.Merged)
			}
		})
	}
}

// This is the control: the same histories find the write skew of saves that name no snapshot.
func TestUncheckedSavesStoreImpossibleStates(t *testing.T) {
	if _, violations := (serialKind{remote: true, unchecked: true}).run(t); len(violations) == 0 {
		t.Error("got no violation, so the histories prove nothing")
	}
}

// This is the control for locks: unless a save marks the session, slow pages undo the changes of locked forms.
func TestUnmarkedLockedSavesAreUndone(t *testing.T) {
	_, violations := serialKind{remote: true, locked: true, unmarked: true}.run(t)
	if !errors.Is(errors.Join(violations...), serialtest.ErrUndone) {
		t.Error("got no undone change, so the histories prove nothing")
	}
}

// run returns the sums over all histories, and their violations.
func (kind serialKind) run(t *testing.T) (total serialtest.Result, violations []error) {
	refused := 0
	onVirtualTime(t, func(o *Options) { o.Conflict = kind.conflict }, func(t *testing.T, n *nodes) {
		for seed := range *serialRuns {
			history := serialtest.Generate(seed)
			if kind.locked {
				history = history.WithLockedForms(seed)
			}
			history.Actions.Protected = kind.actions
			draft := Draft{Attributes: map[string]Value{}}
			for name, value := range history.Initial {
				draft.Attributes[name] = JSON([]byte(value))
			}
			s, err := n.all[0].Create(t.Context(), draft)
			if err != nil {
				t.Fatal(err)
			}
			browser := &serialBrowser{nodes: n, serialKind: kind, secrets: []Secret{s.view.Secret}}
			result, err := history.Run(browser)
			if errors.Is(err, serialtest.ErrUnreachable) || errors.Is(err, serialtest.ErrUndone) {
				violations = append(violations, err)
			} else if err != nil {
				t.Fatal(err)
			}
			total.Add(result)
			refused += min(browser.refusals, 1)
		}
	})
	t.Logf("%d histories: %d merged states, %d with a refusal, %d actions refused, %d lost, %d violations",
		*serialRuns, total.Merged, refused, total.Refused, total.Lost, len(violations))
	return total, violations
}

// serialBrowser implements serialtest.Store. Its requests take turns on the nodes.
type serialBrowser struct {
	*nodes
	serialKind
	secrets  []Secret // newest first
	begun    int
	refusals int
}

func (b *serialBrowser) open(node *Manager, secret Secret) *Session {
	s, err := node.LoadCookie(b.t.Context(), new(Session), Token{Secret: secret}, LoadOptions{Level: Latest})
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}

func (b *serialBrowser) Begin(req serialtest.Request) serialtest.Session {
	time.Sleep(time.Millisecond)
	b.begun++
	r := &serialRequest{serialBrowser: b, node: b.all[b.begun%len(b.all)], response: respond(req.Method, req.Status)}
	r.view = b.open(r.node, b.secrets[0])
	if req.Locked {
		var err error
		if r.view, err = r.node.AcquireCookie(b.t.Context(), r.view.Token(), 0); err != nil {
			b.t.Fatal(err)
		}
		r.lease = r.view.Held()
	}
	r.position.Version = r.view.Version()
	if b.hidden {
		r.view.HideReads(nil)
	}
	return r
}

func (b *serialBrowser) Stored() (states []serialtest.State) {
	for _, secret := range b.secrets {
		s := b.open(b.all[0], secret)
		if s.UnderOldID() && s.Len() == 0 { // it has ended, or a login that may be a logout has emptied it
			continue
		}
		state := serialtest.State{}
		for name, value := range s.All() {
			state[name] = string(value.Data)
		}
		states = append(states, state)
	}
	return states
}

// serialRequest implements serialtest.Session.
type serialRequest struct {
	*serialBrowser
	node     *Manager
	view     *Session
	lease    *locks.Lease // nil unless the request is locked
	response rules.Response
	refused  bool
	position rules.Position   // of a remote request
	unsaved  []func(*Session) // the changes that a remote request has yet to send
}

func (r *serialRequest) Get(name string) string {
	value, _ := r.view.Read(name)
	return string(value.Data)
}

func (r *serialRequest) Values() serialtest.State {
	state := serialtest.State{}
	for _, name := range r.Names() {
		state[name] = r.Get(name)
	}
	return state
}

func (r *serialRequest) Names() []string    { return r.view.ReadKeys() }
func (r *serialRequest) Delete(name string) { r.change(func(s *Session) { s.Delete(name) }) }
func (r *serialRequest) Save() bool         { return r.save(rules.Response{}) }

func (r *serialRequest) Set(name, value string) {
	r.change(func(s *Session) { s.Set(name, JSON([]byte(value))) })
}

func (r *serialRequest) Clear() {
	for _, name := range r.view.Keys() {
		r.Delete(name)
	}
	r.change(func(s *Session) { s.Replace(nil) })
}

func (r *serialRequest) change(change func(*Session)) {
	change(r.view)
	r.unsaved = append(r.unsaved, change)
}

func (r *serialRequest) Succeeded() bool { return !r.refused }

func (r *serialRequest) End() {
	r.save(r.response)
	if r.lease != nil {
		r.release(&Locked{Lease: r.lease})
	}
}

func (r *serialRequest) save(response rules.Response) bool {
	return r.write(func(s *Session, req Request) error {
		req.Response = response
		req.Action = r.actions && r.response.Method == "POST"
		return r.node.Commit(r.t.Context(), s, req)
	})
}

func (r *serialRequest) Rotate() bool {
	rotated := r.write(func(s *Session, req Request) error {
		_, err := r.node.Rotate(r.t.Context(), s, Login{Request: req, Unnamed: r.logsIn})
		return err
	})
	if rotated {
		r.secrets = append([]Secret{r.view.view.Secret}, r.secrets...)
	}
	return rotated
}

// write makes a save or a rotation, and reports whether it was accepted.
func (r *serialRequest) write(call func(*Session, Request) error) bool {
	var err error
	if r.remote {
		err = r.writeRemotely(call)
	} else {
		err = call(r.view, Request{})
	}
	if err != nil && !errors.Is(err, rules.ErrConflict) && !errors.Is(err, rules.ErrGone) {
		r.t.Fatal(err)
	}
	if err != nil && !rules.ResponseStands(err) {
		r.refusals++
		r.refused = true
	}
	return err == nil
}

// writeRemotely follows the client specification. The view only stands in for the client's memory.
func (r *serialRequest) writeRemotely(call func(*Session, Request) error) error {
	req := Request{Change: Change(func(latest *Session) error {
		for _, change := range r.unsaved {
			change(latest)
		}
		return nil
	})}
	if !r.unchecked {
		req.Snapshot = &rules.Snapshot{Position: r.position, VersionOnly: true, Waited: r.unmarked}
	}
	onNode := r.view.fork()
	err := call(onNode, req)
	if errors.Is(err, rules.ErrOutdated) {
		req.Snapshot.VersionOnly = false
		req.Snapshot.Attributes = r.view.view.Record.Attributes
		req.Snapshot.Reads = r.view.view.Reads
		err = call(onNode, req)
	}
	if err != nil {
		return err
	}
	r.position = onNode.LastSave().Next
	if onNode.LastSave().Outcome != rules.Dropped {
		onNode.view.Record = onNode.view.Record.Clone()
		onNode.view.Record.Attributes = r.view.Attributes()
		r.view = onNode
		r.unsaved = nil
	}
	return nil
}

func respond(method string, status int) (r rules.Response) {
	r.Framework = "go"
	r.Method = method
	r.Status = status
	return r
}
