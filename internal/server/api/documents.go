package api

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/web/problem"
	"klatch/proto"
)

func (a tenantAPI) getDocument(w http.ResponseWriter, r *http.Request) {
	load, ok := a.loadOptions(w, r, "consistency")
	if !ok {
		return
	}
	opts := document.ReadOptions{Level: load.Level, After: load.After}
	d, err := a.Documents.Get(r.Context(), r.PathValue("id"), opts)
	if err != nil {
		var absent *document.AbsentError
		if errors.As(err, &absent) {
			setDeletionVersion(w, absent.Since)
		}
		problem.OfDocument(err).Write(w)
		return
	}
	header := w.Header()
	header.Set("ETag", etag(d.Version))
	header.Set("Cache-Control", "no-cache") // cacheable, but must be revalidated before each use
	if matchesAny(r.Header.Values("If-None-Match"), d.Version) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	// Keep browsers from running a document's scripts: the reader may be an operator of this node.
	header.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Type", d.ContentType)
	header.Set("Content-Length", strconv.Itoa(len(d.Body)))
	_, _ = w.Write(d.Body) // fails only if the client is gone
}

func (a tenantAPI) putDocument(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r, "ttl") {
		return
	}
	condition, ok := documentCondition(w, r)
	if !ok {
		return
	}
	draft := document.Draft{ContentType: cmp.Or(r.Header.Get("Content-Type"), "application/octet-stream")}
	if text := r.URL.Query().Get("ttl"); text != "" && text != "never" {
		var err error
		if draft.TTL, err = parseDuration(text); err != nil {
			problem.BadRequest("Query parameter ttl: %v.", err).Write(w)
			return
		}
	}
	for _, name := range []string{"Content-Encoding", "Content-Range"} { // readers would need these to decode the body
		if r.Header.Get(name) != "" {
			problem.BadRequest("Header %s is not stored with a document. Send the whole body, without an encoding.",
				name).Write(w)
			return
		}
	}
	if draft.Body, ok = readBody(w, r, a.Documents.MaxBytes()); !ok {
		return
	}
	ctx := record.WithOperation(r.Context(), a.operation)
	written, created, err := a.Documents.Put(ctx, r.PathValue("id"), draft, condition)
	if err != nil {
		problem.OfDocument(err).Write(w)
		return
	}
	writePutResult(w, written.Version, created)
}

func writePutResult(w http.ResponseWriter, version proto.Version, created bool) {
	w.Header().Set("ETag", etag(version))
	if created {
		w.WriteHeader(http.StatusCreated)
	}
}

func (a tenantAPI) deleteDocument(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	condition, ok := documentCondition(w, r)
	if !ok {
		return
	}
	ctx := record.WithOperation(r.Context(), a.operation)
	end, unconfirmed, err := a.Documents.Delete(ctx, r.PathValue("id"), condition)
	if err != nil {
		problem.OfDocument(err).Write(w)
		return
	}
	setUnconfirmed(w, unconfirmed)
	writeDeleteResult(w, end)
}

func writeDeleteResult(w http.ResponseWriter, end proto.Version) {
	setDeletionVersion(w, end)
	w.WriteHeader(http.StatusNoContent)
}

// setDeletionVersion sets the Klatch-After header to the version of the deletion. A client that echoes the header on
// later reads is never served the deleted document from a stale cache.
func setDeletionVersion(w http.ResponseWriter, end proto.Version) {
	if end != 0 {
		w.Header().Set("Klatch-After", end.String())
	}
}

// documentCondition parses the If-Match and If-None-Match headers. If they are malformed, it writes an error response
// and returns false.
func documentCondition(w http.ResponseWriter, r *http.Request) (condition document.Condition, ok bool) {
	if condition.Version, ok = ifMatch(w, r); !ok {
		return condition, false
	}
	condition.Exists = len(r.Header.Values("If-Match")) > 0
	fields := r.Header.Values("If-None-Match")
	condition.Absent = len(fields) > 0
	if condition.Absent && strings.TrimSpace(strings.Join(fields, ",")) != "*" {
		problem.BadRequest("Header If-None-Match: use *, which creates a document only if there is none.").Write(w)
		return condition, false
	}
	return condition, true
}
