package document

import (
	"context"
	"strings"
	"time"

	"klatch/internal/record/pager"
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

// Browse returns a page of the documents whose IDs start with prefix, in the order of their keys. See [pager.List] for
// the guarantees and errors, and [pager.Prefix] for long IDs.
func (m *Manager) Browse(ctx context.Context, prefix string, paging pager.Paging) (pager.Page[Summary], error) {
	return pager.List(ctx, m.table, pager.Prefix(m.opts.Tenant, proto.KindDocument, prefix), paging,
		func(found pager.Listed[*revision]) (Summary, bool) {
			d := found.Value
			return Summary{d.ID, d.ContentType, len(d.Body), d.Version, d.Expires}, strings.HasPrefix(d.ID, prefix)
		})
}
