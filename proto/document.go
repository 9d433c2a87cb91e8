package proto

import (
	"slices"
	"time"
)

const (
	documentSchema = 1
	documentFields = 11
)

// Document is a document record or its tombstone. Clients choose IDs and may reuse that of a deleted document, so the
// tombstone keeps the last version to ensure that versions keep increasing.
type Document struct {
	Version Version // of the last write
	Writer  uint64  // incarnation of the last writer
	Writes  []Write // latest write of up to MaxWrites nodes, newest last

	ID      string    // client-chosen ID; the key may hold only its hash
	Deleted bool      // marks a tombstone, which has no content
	Expires time.Time // millisecond precision; zero means never

	ContentType string
	Body        []byte // shared by all readers; must not be modified

	Readers []Sender  // nodes that may hold a read lease on this version
	Revoked time.Time // when a writer blocked new read leases; zero if none has

	newer *newerElements
}

// Clone returns a copy of d. Body is shared and must not be modified.
func (d *Document) Clone() *Document {
	c := *d
	c.Writes, c.Readers = slices.Clone(d.Writes), slices.Clone(d.Readers)
	return &c
}

// Stamp sets the version and writer for the next write, records it in Writes, and clears the read leases.
func (d *Document) Stamp(v Version, writer uint64) {
	d.Version, d.Writer = v, writer
	d.Readers, d.Revoked = nil, time.Time{}
	d.Writes = remember(d.Writes, Write{Version: v, Writer: writer})
}

// Encode returns the msgpack encoding.
func (d *Document) Encode() []byte { return encodeRecord(d.wire, len(d.Body)) }

// DecodeDocument decodes the output of [Document.Encode]. The result does not alias p.
func DecodeDocument(p []byte) (*Document, error) {
	return decodeRecord(p, "document record", (*Document).wire)
}

func (d *Document) wire(c *codec) {
	c.record(documentSchema, documentFields, d.newer.len())
	c.version(&d.Version)
	c.uint(&d.Writer)
	c.writes(&d.Writes)
	c.string(&d.ID)
	c.bool(&d.Deleted)
	c.deadline(&d.Expires)
	c.string(&d.ContentType)
	c.bytes(&d.Body)
	list(c, &d.Readers, 2, (*codec).sender)
	c.deadline(&d.Revoked)
	if len(d.Readers) == 0 {
		set(c, &d.Readers, nil) // as after Stamp
	}
	c.newer(&d.newer)
}
