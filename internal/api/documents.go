package api

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"

	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/proto"
)

func (c Call) getDocument() error {
	load, err := c.loadOptions()
	if err != nil {
		return err
	}
	opts := document.ReadOptions{Level: load.Level, After: load.After}
	d, err := c.tenant.Documents.Get(c.Context(), c.id, opts)
	if err != nil {
		if absent, ok := errors.AsType[*document.AbsentError](err); ok {
			c.setDeletionVersion(absent.Since)
		}
		return problem.OfDocument(err)
	}
	c.SetHeader("Cache-Control", "no-cache") // cacheable, but must be revalidated before each use
	if c.notModified(d.Version) {
		return nil
	}
	// Keep browsers from running a document's scripts: the reader may be an operator of this node.
	c.SetHeader("Content-Security-Policy", "sandbox; default-src 'none'")
	c.SetHeader("X-Content-Type-Options", "nosniff")
	c.SetHeader("Content-Type", d.ContentType)
	c.SetHeader("Content-Length", strconv.Itoa(len(d.Body)))
	return c.write(http.StatusOK, d.Body)
}

func (c Call) putDocument() error {
	condition, err := c.precondition()
	if err != nil {
		return err
	}
	draft := document.Draft{ContentType: cmp.Or(c.Request.Header.Get("Content-Type"), "application/octet-stream")}
	if text := c.query.Get("ttl"); text != "" && text != "never" {
		if draft.TTL, err = parseDuration(text); err != nil {
			return problem.BadRequest("Query parameter ttl: %v.", err)
		}
	}
	for _, name := range []string{"Content-Encoding", "Content-Range"} { // readers would need these to decode the body
		if c.Request.Header.Get(name) != "" {
			return problem.BadRequest(
				"Header %s is not stored with a document. Send the whole body, without an encoding.", name)
		}
	}
	if draft.Body, err = c.readBody(c.tenant.Documents.MaxBytes()); err != nil {
		return err
	}
	written, created, err := c.tenant.Documents.Put(c.writeContext(), c.id, draft, condition)
	if err != nil {
		return problem.OfDocument(err)
	}
	return c.writePutResult(written.Version, created)
}

func (c Call) writePutResult(version proto.Version, created bool) error {
	c.setETag(version)
	if created {
		c.W.WriteHeader(http.StatusCreated)
	}
	return nil
}

func (c Call) deleteDocument() error {
	condition, err := c.precondition()
	if err != nil {
		return err
	}
	end, unconfirmed, err := c.tenant.Documents.Delete(c.writeContext(), c.id, condition)
	if err != nil {
		return problem.OfDocument(err)
	}
	c.setUnconfirmed(unconfirmed)
	return c.writeDeleteResult(end)
}

func (c Call) writeDeleteResult(end proto.Version) error {
	c.setDeletionVersion(end)
	return c.noContent()
}

// setDeletionVersion sets the Klatch-After header to the version of the deletion. A client that echoes the header on
// later reads is never served the deleted document from a stale cache.
func (c Call) setDeletionVersion(end proto.Version) {
	if end != 0 {
		c.SetHeader("Klatch-After", end.String())
	}
}
