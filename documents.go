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
