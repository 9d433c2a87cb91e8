package klatch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

var (
	// ErrNotFound is returned for a document that does not exist.
	ErrNotFound = document.ErrNotFound

	// ErrConflict is returned by [Documents.Put] if the document has changed since it was read. Nothing was written.
	ErrConflict = document.ErrConflict
)

// Documents gives access to small records that all nodes share, such as prices or feature flags. Every node reads them from its
// memory. Programs in other languages use the same documents through the HTTP API. Documents is safe for concurrent use.
type Documents struct{ manager *document.Manager }

// Document is one record of [Documents].
type Document struct {
	Body        []byte    // at most 1 MiB
	ContentType string    // the HTTP API sends it to clients. Default "application/octet-stream"
	Expires     time.Time // when the document ends. The zero time means never

	// Version grows with each write. Zero means that there is no document yet.
	Version proto.Version
}

// Get returns a copy of the document with this id, or ErrNotFound. The caller may change the copy.
func (d *Documents) Get(ctx context.Context, id string) (*Document, error) {
	return d.get(ctx, id, record.Session)
}

// GetLatest is like Get, but linearizable: it never returns an older document than any program has written or read before. A document
// that is read often still comes from memory. Its next write then waits for this node, or for a second if this node does not answer.
func (d *Documents) GetLatest(ctx context.Context, id string) (*Document, error) {
	return d.get(ctx, id, record.Latest)
}

func (d *Documents) get(ctx context.Context, id string, level record.Level) (*Document, error) {
	found, err := d.manager.Get(ctx, id, document.ReadOptions{Level: level})
	if err != nil {
		return nil, err
	}
	return private(found), nil
}

// private returns a copy that the program may change.
func private(d *document.Document) *Document {
	return &Document{Body: bytes.Clone(d.Body), ContentType: d.ContentType, Expires: d.Expires, Version: d.Version}
}

func (doc *Document) clone() *Document {
	clone := *doc
	clone.Body = bytes.Clone(doc.Body)
	return &clone
}

// Put writes a document if it has not changed in the store since it was read. Leave doc.Version as Get has returned it, or use
// zero for a new document. If the store has another version, Put returns ErrConflict. After a successful write, doc.Version is
// the new version. To change the newest version, use Update.
func (d *Documents) Put(ctx context.Context, id string, doc *Document) error {
	written, _, err := d.manager.Put(ctx, id, *doc.draft(), document.Condition{Version: doc.Version, Absent: doc.Version == 0})
	if err != nil {
		return err
	}
	doc.Version = written.Version
	return nil
}

func (doc *Document) draft() *document.Draft {
	draft := &document.Draft{Body: bytes.Clone(doc.Body), ContentType: cmp.Or(doc.ContentType, "application/octet-stream")}
	if !doc.Expires.IsZero() {
		draft.TTL = max(time.Until(doc.Expires), time.Second) // a document lives at least one second
	}
	return draft
}

// Update changes a document without losing the changes of other programs. It calls change with the newest document and writes
// the result. If the document does not exist, change gets an empty one. If another program has written in the meantime, Update
// calls change again. If change returns an error, Update writes nothing and returns this error.
func (d *Documents) Update(ctx context.Context, id string, change func(*Document) error) error {
	for {
		doc, err := d.Get(ctx, id)
		if errors.Is(err, ErrNotFound) {
			doc, err = &Document{}, nil
		}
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

// Delete removes the document with this id. It returns no error if the document does not exist.
func (d *Documents) Delete(ctx context.Context, id string) error {
	_, _, err := d.manager.Delete(ctx, id, document.Condition{})
	return err
}

// Tx is a transaction: it reads and writes documents in one step. The function that gets a Tx may run several times, because it
// starts again if another program has changed a document that it has read. So the function must change nothing else. A Tx must not
// be used after the function has returned, or by several goroutines.
type Tx struct {
	ctx       context.Context
	documents *Documents
	ids       []string // in the order in which the transaction has used them
	used      map[string]*txDocument
}

// txDocument is a document that a transaction has used.
type txDocument struct {
	condition document.Condition // the version that the transaction has read
	now       *Document          // with the changes of the transaction; nil if it deletes the document
	written   bool
}

// Get returns a copy of the document with this id, with the changes that the transaction has made before. If there is no document,
// Get returns an empty one, whose Version is zero.
func (tx *Tx) Get(id string) (*Document, error) {
	d := tx.used[id]
	if d == nil {
		found, err := tx.documents.Get(tx.ctx, id)
		if errors.Is(err, ErrNotFound) {
			found, err = &Document{}, nil
		}
		if err != nil {
			return nil, err
		}
		d = tx.use(id)
		d.now, d.condition = found, document.Condition{Version: found.Version, Absent: found.Version == 0}
	}
	if d.now == nil {
		return &Document{}, nil
	}
	return d.now.clone(), nil
}

// Put writes the document with this id at the end of the transaction. It ignores doc.Version.
func (tx *Tx) Put(id string, doc *Document) {
	d := tx.use(id)
	d.now, d.written = doc.clone(), true
}

// Delete deletes the document with this id at the end of the transaction, if there is one.
func (tx *Tx) Delete(id string) {
	d := tx.use(id)
	d.now, d.written = nil, true
}

func (tx *Tx) use(id string) *txDocument {
	d := tx.used[id]
	if d == nil {
		d = &txDocument{}
		tx.ids, tx.used[id] = append(tx.ids, id), d
	}
	return d
}

// changes returns what the store must check and write. If the transaction was refused, it only checks that the refusal was based on
// the newest documents.
func (tx *Tx) changes(refused bool) []document.Change {
	changes := make([]document.Change, len(tx.ids))
	for i, id := range tx.ids {
		d := tx.used[id]
		changes[i] = document.Change{ID: id, Condition: d.condition}
		if d.written && !refused {
			if changes[i].Delete = d.now == nil; d.now != nil {
				changes[i].Draft = d.now.draft()
			}
		}
	}
	return changes
}

// Transact calls change, and then makes all changes of the transaction in one step. If another program has changed a document that
// the transaction has read, Transact calls change again. If change returns an error, Transact writes nothing and returns this error,
// after the store has confirmed that the documents are current. A transaction may use 60 documents.
func (d *Documents) Transact(ctx context.Context, change func(*Tx) error) error {
	return d.transact(ctx, nil, change)
}

// transact remembers the operation in the same step, unless change returns an error. operation may be nil.
func (d *Documents) transact(ctx context.Context, operation *record.Operation, change func(*Tx) error) error {
	for {
		tx := &Tx{ctx: ctx, documents: d, used: map[string]*txDocument{}}
		refused, commit := change(tx), ctx
		if refused == nil {
			commit = record.WithOperation(ctx, operation)
		}
		switch _, _, err := d.manager.Transact(commit, tx.changes(refused != nil)); {
		case errors.Is(err, ErrConflict):
		case refused != nil && errors.Is(err, store.ErrUnavailable) && len(tx.ids) > 0: // it may rest on stale documents
			return err
		case refused != nil:
			return refused
		default:
			return err
		}
	}
}

// Once is like [Documents.Transact], but it applies the operation with this key only once. The key may have 1 to 1024 bytes. The
// cluster remembers it in the same step as the changes, for 24 hours. If you call Once again with the same key, on any node, it does
// not call change and returns nil. So a client that got no answer can send its request again. If change returns an error, the key is
// not remembered.
//
// If Once runs twice at the same time, both may call change, but only the changes of one are made. So do not keep results in variables
// of your own: let change write them to a document, and read this document after Once.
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
	if err != nil { // also if another call with this key has changed what this one needs
		if done, _ := operation.Find(ctx); done != nil {
			return nil
		}
	}
	return err
}
