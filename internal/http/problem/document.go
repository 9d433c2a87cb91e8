package problem

import (
	"errors"
	"net/http"

	"klatch/internal/document"
	"klatch/store"
)

// OfDocument maps an error from package document to a Problem.
func OfDocument(err error) Problem {
	var conflict *document.ConflictError
	switch {
	case errors.As(err, &conflict):
		p := Problem{
			Name: "precondition-failed", Status: http.StatusPreconditionFailed, Title: "The document has changed",
			Document: conflict.ID, Current: conflict.Current,
			Detail: "The document does not satisfy the If-Match or If-None-Match precondition. " +
				"No changes were made. Read the document and try again with its ETag.",
		}
		if conflict.Current == 0 {
			p.Detail = "If-Match was sent, but the document does not exist. " +
				"No changes were made. Create it with If-None-Match: *."
		}
		return p
	case errors.Is(err, document.ErrNotFound):
		return New(http.StatusNotFound, "document-gone", "No such document",
			"The document was deleted, has expired, or never existed. Create it with PUT.")
	case errors.Is(err, document.ErrTooLarge), errors.Is(err, store.ErrTooLarge):
		return TooLarge("%v. No changes were made. Store less in a document, or raise session.max-bytes.", err)
	case errors.Is(err, document.ErrInvalid):
		return BadRequest("%v. No changes were made.", err)
	case errors.Is(err, document.ErrCorrupt):
		return New(http.StatusInternalServerError, "document-corrupt", "The stored document is corrupt",
			"The document's record cannot be decoded. Other documents are not affected. "+
				"Delete it, or replace it without a condition.")
	}
	return Of(err)
}
