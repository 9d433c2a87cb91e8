package proto

import (
	"slices"
	"time"
)

const (
	documentSchema = 1
	documentFields = 9
	// readLeaseFields follow the others. Records of older releases do not have them.
	readLeaseFields = 2
)

// Document is the record of one document, or the tombstone of a deleted document. Clients choose the ids, so a client may
// use the id of a deleted document again. The tombstone keeps the version of the deleted document, so that the new document
// gets higher versions.
type Document struct {
	Version Version // of the last write
	Writer  uint64  // the boot of the node that made the last write
	Writes  []Write // the last writes of up to MaxWrites nodes, newest last

	ID      string    // the id that the client chose; the key may only have a hash of this id
	Deleted bool      // the record is a tombstone, without content
	Expires time.Time // in whole milliseconds; zero means never

	ContentType string
	Body        []byte // shared by all readers of the record; do not change it

	Readers []Sender  // the nodes that may have a read lease on this version
	Revoked time.Time // when a writer has stopped new read leases; zero if no writer has

	newer newerElements
}

// Clone returns a copy. The caller may change everything in the copy except Body, because both documents share it.
func (d *Document) Clone() *Document {
	c := *d
	c.Writes, c.Readers = slices.Clone(d.Writes), slices.Clone(d.Readers)
	return &c
}

// Stamp sets the version and the writer for the next write, and adds the write to Writes. The new version has no readers.
func (d *Document) Stamp(v Version, writer uint64) {
	d.Version, d.Writer = v, writer
	d.Readers, d.Revoked = nil, time.Time{}
	d.Writes = remember(d.Writes, Write{Version: v, Writer: writer})
}

// Encode returns the msgpack form.
func (d *Document) Encode() []byte {
	e := newRecord(documentSchema, documentFields+readLeaseFields, d.newer)
	e.buf.Grow(len(d.Body) + 512) // the body may be large; the other fields are small
	e.version(d.Version)
	e.uint(d.Writer)
	e.writes(d.Writes)
	e.string(d.ID)
	e.bool(d.Deleted)
	e.deadline(d.Expires)
	e.string(d.ContentType)
	e.bytes(d.Body)
	e.array(2 * len(d.Readers))
	for _, reader := range d.Readers {
		e.sender(reader)
	}
	e.deadline(d.Revoked)
	e.raw(d.newer.encoded)
	return e.finish()
}

// DecodeDocument reads the msgpack form. The record does not share memory with p.
func DecodeDocument(p []byte) (*Document, error) {
	d := openRecord(p, documentSchema, documentFields)
	record := &Document{Version: d.version(), Writer: d.uint(), Writes: d.writes(), ID: d.string(), Deleted: d.bool()}
	record.Expires, record.ContentType, record.Body = d.deadline(), d.string(), d.bytes()
	if d.extra >= readLeaseFields {
		d.extra -= readLeaseFields
		for range d.array(0) / 2 {
			record.Readers = append(record.Readers, d.sender())
		}
		record.Revoked = d.deadline()
	}
	record.newer = d.newer()
	return closeRecord(d, "document record", record)
}
