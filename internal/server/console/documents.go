package console

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"klatch/internal/document"
	"klatch/internal/telemetry/redact"
)

func (r request) documents() (any, error) {
	l, err := r.list("documents", filter{Name: "prefix", Label: "ID or prefix", Hint: "orders/"})
	if err != nil {
		return nil, err
	}
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return nil, err
	}
	page, err := tenant.Documents.Browse(r.ctx, r.query.Get("prefix"), l.Paging)
	return fill(l, page), err
}

// documentDetails is a document with its body hidden or revealed.
type documentDetails struct {
	document.Summary
	Body *values
}

// document shows the document whose ID is in the query.
func (r request) document() (any, error) {
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return nil, err
	}
	d, err := tenant.Documents.Get(r.ctx, r.query.Get("id"), document.ReadOptions{})
	if err != nil {
		return nil, err
	}
	body, err := r.reveal("Body", zap.String("document", redact.Name(d.ID)), func() ([]value, error) {
		return []value{newValue("", d.Body)}, nil
	})
	return documentDetails{document.Summary{
		ID: d.ID, ContentType: d.ContentType, Bytes: len(d.Body), Version: d.Version, Expires: d.Expires,
	}, body}, err
}

func (r request) deleteDocument() (plan, error) {
	id := r.query.Get("id")
	if id == "" {
		return plan{}, errors.New("specify a document")
	}
	tenant, err := r.Tenants.ByName(r.tenant)
	return plan{
		Title:   "Delete this document?",
		Text:    fmt.Sprintf("The document %.256q of the tenant %s is deleted on all nodes.", id, r.Tenant()),
		Do:      "Delete",
		subject: redact.Name(id),
		run: func() (string, error) {
			_, unconfirmed, err := tenant.Documents.Delete(r.ctx, id, document.Condition{})
			return r.receipt(unconfirmed, err)
		},
	}, err
}
