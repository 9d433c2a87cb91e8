package console

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/document"
	"klatch/internal/telemetry/redact"
)

func listDocuments(r page.Request) (any, error) {
	l, err := r.List("documents", page.Filter{Name: "prefix", Label: "ID or prefix", Hint: "orders/"})
	if err != nil {
		return nil, err
	}
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	found, err := admin.ListDocuments(r.Context(), tenant, r.Query.Get("prefix"), l.Paging)
	return page.Fill(l, found), err
}

// documentDetails is a document with its body hidden or revealed.
type documentDetails struct {
	document.Summary
	Body *page.Values
}

// showDocument shows the document whose ID is in the query.
func showDocument(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	d, err := tenant.Documents.Get(r.Context(), r.Query.Get("id"), document.ReadOptions{})
	if err != nil {
		return nil, err
	}
	body, err := r.Reveal("Body", zap.String("document", redact.Name(d.ID)), func() ([]page.Value, error) {
		return []page.Value{page.NewValue("", d.Body)}, nil
	})
	return documentDetails{document.Summary{
		ID: d.ID, ContentType: d.ContentType, Bytes: len(d.Body), Version: d.Version, Expires: d.Expires,
	}, body}, err
}

func deleteDocument(r page.Request) (page.Plan, error) {
	id := r.Query.Get("id")
	if id == "" {
		return page.Plan{}, errors.New("specify a document")
	}
	tenant, err := r.Tenant()
	return page.Plan{
		Title:   "Delete this document?",
		Text:    fmt.Sprintf("The document %.256q of the tenant %s is deleted on all nodes.", id, r.TenantName()),
		Do:      "Delete",
		Subject: redact.Name(id),
		Run: func() (string, error) {
			_, unconfirmed, err := tenant.Documents.Delete(r.Context(), id, document.Condition{})
			return r.Receipt(unconfirmed, err)
		},
	}, err
}
