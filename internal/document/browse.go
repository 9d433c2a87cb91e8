package document

import (
	"context"
	"strings"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// Summary describes a document without its body.
type Summary struct {
	ID          string
	ContentType string
	Bytes       int           // size of the body
	Version     proto.Version // its Time is that of the last write
	Expires     time.Time     // zero means never
}

// Browse returns a page of the documents whose IDs start with prefix, in the order of their keys. See [record.List] for
// the guarantees and errors, and [record.Prefix] for long IDs.
func (m *Manager) Browse(ctx context.Context, prefix string, paging record.Paging) (record.Page[Summary], error) {
	return record.List(ctx, m.table, record.Prefix(m.opts.Tenant, proto.KindDocument, prefix), paging,
		func(found record.Listed[*revision]) (Summary, bool) {
			d := found.Value
			return Summary{d.ID, d.ContentType, len(d.Body), d.Version, d.Expires}, strings.HasPrefix(d.ID, prefix)
		})
}
