// Package klatch provides distributed sessions, documents and caches for Go programs. Each program embeds a cluster
// node, so there is no separate server to run.
//
//	node, err := klatch.Open(klatch.Config{})
//	...
//	defer node.Close()
//	http.ListenAndServe(":8080", node.Middleware(handler))
//
// In a handler, [session.From] returns the request's session.
//
// The program keeps its own HTTP listeners. The node opens a single port, for peer traffic, and only with a network
// store or if Gossip or Join is set in [Config]. Package klatch/server adds the HTTP API, the console, the caching
// proxy and the Redis port.
package klatch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/node"
	"klatch/internal/opaque"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

// Node is a cluster node embedded in this process. It is safe for concurrent use.
type Node struct{ nodeRef }

type nodeRef = opaque.Ref[*node.Node]

func (n *Node) node() *node.Node { return opaque.Get(n) }

// Open starts a node. With the zero Config, the node runs standalone and stores its data in the klatch-data directory.
// If the configuration is invalid, the error lists every offending field and how to fix it. The caller must call Close
// before exiting. If a network store is unreachable, Open succeeds, and the node is not ready until it has connected.
func Open(config Config) (*Node, error) {
	settings, err := config.node()
	if err != nil {
		return nil, openError{err, config.Servers}
	}
	return config.start(settings)
}

func (c *Config) start(settings config.Config) (*Node, error) {
	settings.Application = true
	servers := node.ServersOf(c.Servers)
	started, err := node.Start(context.Background(), settings, servers, "", c.logger())
	if err != nil {
		return nil, openError{err, c.Servers}
	}
	started.RunInBackground()
	n := new(Node)
	opaque.Set(n, started)
	return n, nil
}

// Middleware attaches a session to each request and calls next. Handlers access the session with [session.From]. It is
// saved before the response is sent.
//
// Middleware can wrap any router. To install it with the Use method of Gin or Echo, see the modules session/gin,
// session/echo and session/echov4.
func (n *Node) Middleware(next http.Handler) http.Handler { return n.node().Middleware(next) }

// Sessions returns the session manager, for access to sessions outside of a request. Load, Update and Delete operate on
// one session by ID; Devices and RevokeAll operate on all of a user's sessions. The adapters for third-party session
// packages also take a manager.
func (n *Node) Sessions() *session.Manager { return n.node().SessionManager() }

// Documents returns the documents: small records with caller-chosen IDs, shared by all nodes.
func (n *Node) Documents() *Documents { return &Documents{n.node().Documents()} }

// Name returns the node's name in the cluster.
func (n *Node) Name() string { return n.node().Name() }

// Ready reports whether the node has joined its cluster and reached its store. Use it for load balancer health checks.
// It stays true if the store later fails for all nodes, because they can still serve cached sessions.
func (n *Node) Ready() bool {
	ready, _ := n.node().Ready()
	return ready
}

// Drain makes Ready return false while the node keeps serving requests. It also ends the contexts from
// [session.Current.Watch], so that streams reconnect elsewhere. For a graceful shutdown, call Drain, wait until the
// load balancer stops sending traffic, shut down the http.Server, and then call Close.
func (n *Node) Drain() { n.node().BeginDrain() }

// Close ends the contexts from [session.Current.Watch], waits up to ten seconds for in-flight requests, flushes pending
// writes and leaves the cluster. It takes at most 30 seconds in total. Shut down the http.Server first, because
// requests that arrive after Close fail. Subsequent calls return the same result.
//
// With klatch/store/embedded, handing over the node's data takes up to 30 seconds more. If Close then returns an error,
// keep the data directory and restart the program.
func (n *Node) Close() error { return n.node().Close() }

// Event describes a change made on any node in the cluster.
type Event struct {
	// Cause is "created", "changed", "destroyed", "expired" or "rotated". The special cause "reset" means that events
	// may have been lost; the subscriber should reload the sessions and documents that it is watching.
	Cause string

	Session  string // ID of the changed session, if any
	User     string // the user whose data changed, if any
	Document string // ID of the changed document, if any

	// Version is the new version of the session or document, or zero if it was deleted.
	Version proto.Version

	URLs []string // paths whose cached responses have changed
}

// Events subscribes to subsequent changes on all nodes. A topic is "session:ID", "user:NAME" for all of a user's
// sessions, "document:ID", "url:/PATH", or "tenant" for everything. The returned iterator ends when ctx is done or the
// node is closed. Events returns an error if a topic is invalid or there are too many subscribers.
//
// Session events include the session ID. The ID is not a credential, but check that a client is authorized to see
// events before forwarding them to it.
func (n *Node) Events(ctx context.Context, topics ...string) (iter.Seq[Event], error) {
	if len(topics) == 0 {
		return nil, errors.New("klatch: Events needs a topic, such as user:ann")
	}
	subscriber, err := n.node().Subscribe(topics...)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, subscriber.Close) // in case the caller never iterates
	return func(yield func(Event) bool) {
		defer func() {
			stop()
			subscriber.Close()
		}()
		for {
			e, err := subscriber.Next(ctx)
			if errors.Is(err, events.ErrSlow) { // resubscribe, and report the gap as a reset
				var again *events.Subscriber
				if again, err = n.node().Subscribe(topics...); err == nil {
					subscriber = again
					e = events.Event{Reset: true}
				}
			}
			if err != nil || !yield(newEvent(e)) {
				return
			}
		}
	}, nil
}

func newEvent(e events.Event) Event {
	if e.Reset {
		return Event{Cause: "reset"}
	}
	public := Event{Cause: e.Cause.String(), User: e.User, URLs: e.URLs}
	switch e.Key.Kind {
	case proto.KindSession:
		public.Session, public.Version = e.Key.ID, e.Version
	case proto.KindDocument:
		public.Document, public.Version = e.Key.ID, e.Version
	}
	return public
}

var (
	// ErrNotFound is returned for a document that does not exist.
	ErrNotFound = errNotFound()

	// ErrConflict is returned by [Documents.Put] if the document was modified since it was read. The write is not
	// applied.
	ErrConflict = errConflict()
)

func errNotFound() error { return document.ErrNotFound }
func errConflict() error { return document.ErrConflict }

// Documents provides access to small records shared by all nodes, such as prices or feature flags. Every node serves
// reads from memory. Programs in other languages can access the same documents through the HTTP API. Documents is safe
// for concurrent use.
type Documents struct{ manager *document.Manager }

// Document is a single record in [Documents].
type Document struct {
	Body        []byte    // at most 1 MiB
	ContentType string    // served by the HTTP API; defaults to "application/octet-stream"
	Expires     time.Time // zero if the document never expires

	// Version increases with each write. It is zero if the document does not exist yet.
	Version proto.Version
}

// Get returns the document with the given ID, or [ErrNotFound]. The caller may modify the result.
func (d *Documents) Get(ctx context.Context, id string) (*Document, error) {
	return d.get(ctx, id, record.Session)
}

// GetLatest is like Get but linearizable: it never returns a version older than one that any client has already written
// or read. It reads the store.
func (d *Documents) GetLatest(ctx context.Context, id string) (*Document, error) {
	return d.get(ctx, id, record.Latest)
}

func (d *Documents) get(ctx context.Context, id string, level record.Level) (*Document, error) {
	found, err := d.manager.Get(ctx, id, document.ReadOptions{Level: level})
	if err != nil {
		return nil, err
	}
	return &Document{
		Body: bytes.Clone(found.Body), ContentType: found.ContentType, Expires: found.Expires, Version: found.Version,
	}, nil
}

// getOrEmpty is like Get, but returns an empty document if none exists.
func (d *Documents) getOrEmpty(ctx context.Context, id string) (*Document, error) {
	doc, err := d.Get(ctx, id)
	if errors.Is(err, ErrNotFound) {
		return &Document{}, nil
	}
	return doc, err
}

// unchanged returns the condition that the stored document still has the version of doc.
func (doc *Document) unchanged() document.Condition {
	return document.Condition{Version: doc.Version, Absent: doc.Version == 0}
}

func (doc *Document) clone() *Document {
	clone := *doc
	clone.Body = bytes.Clone(doc.Body)
	return &clone
}

// Put writes doc with a compare-and-swap on doc.Version, which must be the version that Get returned, or zero to create
// the document. If the stored version differs, Put returns [ErrConflict]. On success, it sets doc.Version to the new
// version. For a read-modify-write with retries, use [Documents.Update].
func (d *Documents) Put(ctx context.Context, id string, doc *Document) error {
	written, _, err := d.manager.Put(ctx, id, *doc.draft(), doc.unchanged())
	if err != nil {
		return err
	}
	doc.Version = written.Version
	return nil
}

func (doc *Document) draft() *document.Draft {
	draft := &document.Draft{
		Body: bytes.Clone(doc.Body), ContentType: cmp.Or(doc.ContentType, "application/octet-stream"),
	}
	if !doc.Expires.IsZero() {
		draft.TTL = max(time.Until(doc.Expires), time.Second) // the minimum TTL is one second
	}
	return draft
}

// Update performs an atomic read-modify-write. It calls change with the current document, or an empty one if none
// exists, and writes the result. On a conflict with a concurrent write, it calls change again. If change returns an
// error, Update writes nothing and returns that error.
func (d *Documents) Update(ctx context.Context, id string, change func(*Document) error) error {
	for {
		doc, err := d.getOrEmpty(ctx, id)
		if err != nil {
			return err
		}
		if err := change(doc); err != nil {
			return err
		}
		if err := d.Put(ctx, id, doc); !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

// Delete deletes the document with the given ID. Deleting a nonexistent document is not an error. Like
// [Cache.Invalidate], it returns once no node can serve the document.
func (d *Documents) Delete(ctx context.Context, id string) error {
	_, unconfirmed, err := d.manager.Delete(ctx, id, document.Condition{})
	if err != nil {
		return err
	}
	return cluster.AwaitUnconfirmed(ctx, unconfirmed)
}

// Tx is an optimistic transaction that reads and writes documents atomically. The function that receives a Tx is
// retried if a document it has read is modified concurrently, so it must have no other side effects. A Tx is not safe
// for concurrent use and must not be used after that function returns.
type Tx struct {
	ctx       context.Context
	documents *Documents
	ids       []string // in order of first use
	used      map[string]*txDocument
}

// txDocument is a document's state within a transaction.
type txDocument struct {
	condition document.Condition // the version that was read
	current   *Document          // includes pending writes; nil if deleted
	written   bool
}

// Get returns a copy of the document with the given ID, reflecting the transaction's earlier writes. If the document
// does not exist, Get returns an empty one with Version zero.
func (tx *Tx) Get(id string) (*Document, error) {
	d := tx.used[id]
	if d == nil {
		found, err := tx.documents.getOrEmpty(tx.ctx, id)
		if err != nil {
			return nil, err
		}
		d = tx.use(id)
		d.current = found
		d.condition = found.unchanged()
	}
	if d.current == nil {
		return &Document{}, nil
	}
	return d.current.clone(), nil
}

// Put writes the document when the transaction commits. It ignores doc.Version.
func (tx *Tx) Put(id string, doc *Document) {
	d := tx.use(id)
	d.current = doc.clone()
	d.written = true
}

// Delete deletes the document, if it exists, when the transaction commits.
func (tx *Tx) Delete(id string) {
	d := tx.use(id)
	d.current = nil
	d.written = true
}

func (tx *Tx) use(id string) *txDocument {
	d := tx.used[id]
	if d == nil {
		d = &txDocument{}
		tx.ids = append(tx.ids, id)
		tx.used[id] = d
	}
	return d
}

// changes returns the conditions and writes to commit. For an aborted transaction it returns only the conditions, to
// verify that the abort was not based on stale reads.
func (tx *Tx) changes(aborted bool) []document.Change {
	changes := make([]document.Change, len(tx.ids))
	for i, id := range tx.ids {
		d := tx.used[id]
		changes[i] = document.Change{ID: id, Condition: d.condition}
		switch {
		case !d.written || aborted:
		case d.current == nil:
			changes[i].Delete = true
		default:
			changes[i].Draft = d.current.draft()
		}
	}
	return changes
}

// Transact calls change and commits its writes atomically. If a document that the transaction has read is modified
// concurrently, Transact calls change again. If change returns an error, Transact writes nothing and returns that error
// once the store has confirmed that the reads were current. A transaction may access at most 60 documents.
func (d *Documents) Transact(ctx context.Context, change func(*Tx) error) error {
	return d.transact(ctx, nil, change)
}

// transact implements Transact. If operation is non-nil, its idempotency record is committed atomically with the
// writes.
func (d *Documents) transact(ctx context.Context, operation *record.Operation, change func(*Tx) error) error {
	for {
		tx := &Tx{ctx: ctx, documents: d, used: map[string]*txDocument{}}
		abort := change(tx)
		commit := ctx
		if abort == nil {
			commit = record.WithOperation(ctx, operation)
		}
		switch _, _, err := d.manager.Transact(commit, tx.changes(abort != nil)); {
		case errors.Is(err, ErrConflict):
		case abort != nil && errors.Is(err, store.ErrUnavailable) && len(tx.ids) > 0:
			// The abort may be based on stale reads.
			return err
		case abort != nil:
			return abort
		default:
			return err
		}
	}
}

// Once is like [Documents.Transact], but applies the transaction at most once per idempotency key. The key must be 1 to
// 1024 bytes long. It is committed atomically with the writes and retained for 24 hours. A repeated call with the same
// key, on any node, returns nil without calling change, so a client can safely retry a request whose response was lost.
// If change returns an error, the key is not recorded.
//
// Concurrent calls with the same key may both run change, but only one commits. Do not pass results out through
// captured variables: write them to a document in change, and read it after Once returns.
func (n *Node) Once(ctx context.Context, key string, change func(*Tx) error) error {
	if err := record.CheckOperationKey(key); err != nil {
		return err
	}
	documents := n.Documents()
	operation := documents.manager.Operation(nil, "once", key)
	if done, err := operation.Find(ctx); done != nil || err != nil {
		return err
	}
	err := documents.transact(ctx, operation, change)
	if err != nil { // a concurrent call with the same key may have caused the failure
		if done, _ := operation.Find(ctx); done != nil {
			return nil
		}
	}
	return err
}
