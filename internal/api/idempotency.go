package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"

	"github.com/dunglas/httpsfv"

	"klatch/internal/budget"
	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
	"klatch/store"
)

// keyHeader lets a client identify retries of a request; see draft-ietf-httpapi-idempotency-key-header.
const keyHeader = "Idempotency-Key"

// applyOnce serves a request that has an Idempotency-Key. If the request has already been applied, it replays the
// response; otherwise it calls handle, which writes with [Call.writeContext].
func (c Call) applyOnce(handle Handler) error {
	key, err := idempotencyKey(c.Request.Header[keyHeader])
	if err != nil {
		return problem.BadRequest("Header %s: %v.", keyHeader, err)
	}
	body, err := c.readBody(c.maxTransactionBody())
	if err != nil {
		return err
	}
	c.Request.Body = io.NopCloser(bytes.NewReader(body))
	contentType := c.Request.Header.Get("Content-Type")
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", c.Request.URL.RawQuery, contentType, body))
	content := hash[:]

	c.operation = c.tenant.Documents.Operation(func(result any) *proto.Operation { return c.recordOf(result, content) },
		c.Caller.Name, c.Request.Method, c.Request.URL.EscapedPath(), c.id, key)
	if _, running := c.api.running.LoadOrStore(c.operation.Key(), nil); running {
		return problem.New(http.StatusConflict, "request-running",
			"The first request with this Idempotency-Key is still running",
			"No changes were made. Send it again to get the original response.").Retry(1)
	}
	defer c.api.running.Delete(c.operation.Key())

	switch done, err := c.operation.Find(c.Context()); {
	case err != nil:
		return err
	case done != nil:
		return c.replay(done, content, body, handle)
	}
	resp := &bufferedResponse{to: c.W, header: http.Header{}}
	var failure error
	c.respond(resp, func(c Call) error {
		failure = handle(c)
		return failure
	})
	if resp.status >= http.StatusBadRequest ||
		errors.Is(c.operation.Keep(c.Context(), c.toRecord(resp, content)), record.ErrApplied) {
		// Another node may have applied the request concurrently, or the store's response may have been lost.
		switch done, err := c.operation.FindAfter(c.Context(), failure); {
		case errors.Is(err, store.ErrAmbiguous):
			return err
		case err == nil && done != nil:
			return c.replay(done, content, body, handle)
		}
	}
	c.annotateError(failure) // it is in the buffered response, so the caller does not see it
	maps.Copy(c.W.Header(), resp.header)
	return c.write(max(resp.status, http.StatusOK), resp.body.Bytes())
}

// writeContext returns the context for the request's write. With an Idempotency-Key, it makes the idempotency record
// commit atomically with the write.
func (c Call) writeContext() context.Context { return record.WithOperation(c.Context(), c.operation) }

// idempotencyKey parses the header, which must hold a single key. The draft requires a quoted string, but most clients
// follow Stripe and send a bare one.
func idempotencyKey(fields []string) (string, error) {
	needsQuotes := func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == ',' }
	if len(fields) == 1 && !strings.ContainsFunc(fields[0], needsQuotes) {
		return fields[0], record.CheckOperationKey(fields[0])
	}
	item, err := httpsfv.UnmarshalItem(fields)
	key, ok := item.Value.(string)
	if err != nil || !ok {
		return "", errors.New("send one ASCII key, such as a UUID, and quote it if it contains a space, comma or quote")
	}
	return key, record.CheckOperationKey(key)
}

// fingerprint returns a hash of a change and its Idempotency-Key, if it has one. Sessions remember it in place of an
// idempotency record.
func (c Call) fingerprint(body []byte) (string, error) {
	hash := sha256.New()
	if c.Request.Header[keyHeader] != nil {
		key, err := idempotencyKey(c.Request.Header[keyHeader])
		if err != nil {
			return "", problem.BadRequest("Header %s: %v.", keyHeader, err)
		}
		hash.Write([]byte(key + "\n"))
	}
	hash.Write(body)
	return string(hash.Sum(nil)), nil
}

// checkRepeatable rejects an Idempotency-Key on a request for a secret that klatch chooses.
func (c Call) checkRepeatable(ch *change) error {
	if ch.Secret == "" && c.Request.Header[keyHeader] != nil {
		return problem.BadRequest(`Header %s needs the field "secret", because klatch does not store secrets.`,
			keyHeader)
	}
	return nil
}

// recordOf returns the idempotency record for the result of a write that is about to be committed.
func (c Call) recordOf(result any, content []byte) *proto.Operation {
	resp := &bufferedResponse{header: http.Header{}}
	var versions []proto.Version
	c.respond(resp, func(c Call) error {
		switch done := result.(type) {
		case *rules.Revision:
			c.setETag(done.Changed)
		case []document.Written:
			switch c.Request.Method {
			case http.MethodPut:
				return c.writePutResult(done[0].Version, done[0].Created)
			case http.MethodDelete:
				return c.writeDeleteResult(done[0].Version)
			}
			for _, d := range done {
				if d.Version != 0 {
					versions = append(versions, d.Version)
				}
			}
		default: // session deletion
			return c.noContent()
		}
		return nil
	})
	op := c.toRecord(resp, content)
	op.Versions = versions
	return op
}

// keptHeaders lists the response headers that are recorded and replayed.
var keptHeaders = []string{"ETag", "Klatch-After"}

// toRecord returns the idempotency record for a response.
func (c Call) toRecord(resp *bufferedResponse, content []byte) *proto.Operation {
	op := &proto.Operation{Content: content, Status: max(resp.status, http.StatusOK)}
	if !c.onSession() {
		op.Body = resp.body.Bytes()
	}
	for _, name := range keptHeaders {
		if value := resp.header.Get(name); value != "" {
			op.Header = append(op.Header, name, value)
		}
	}
	return op
}

// onSession reports whether the request acts on one session.
func (c Call) onSession() bool { return strings.HasPrefix(c.Request.Pattern, "/v1/session") }

// replay responds to a request that has already been applied. The record holds only the status and the versions, so
// the rest of the response comes from the request's body or from the store.
func (c Call) replay(done *proto.Operation, content, body []byte, handle Handler) error {
	if !bytes.Equal(done.Content, content) {
		return problem.New(http.StatusUnprocessableEntity, "idempotency-key-reused",
			"The Idempotency-Key is already used",
			"Another request with this Idempotency-Key was applied, and its query, Content-Type or body was "+
				"different. No changes were made. Send it with a new key.")
	}
	switch {
	case c.onSession() && c.Request.Method == http.MethodDelete:
		// The first node may have crashed before notifying its peers, so repeat the delete. This is safe because
		// secrets are not reused.
		c.Request.Header.Del("If-Match")
		c.operation = nil
		return handle(c)
	case c.onSession():
		return c.replaySession(done)
	case len(done.Body) > 0:
		return c.writeEncoded(done.Status, bytes.TrimSpace(done.Body))
	case c.Request.Pattern == "/v1/transactions":
		return c.replayTransaction(done.Versions, body)
	}
	c.replayHeader(done)
	return c.write(done.Status, nil)
}

func (c Call) replayHeader(done *proto.Operation) {
	for i := 0; i+1 < len(done.Header); i += 2 {
		c.SetHeader(done.Header[i], done.Header[i+1])
	}
}

// replaySession responds with the ETag of the original write and the session as it is now.
func (c Call) replaySession(done *proto.Operation) error {
	s, err := c.loadApplied()
	if err != nil {
		return err
	}
	c.replayHeader(done)
	return c.writeSaved(sessionBody{Session: s})
}

// loadApplied returns the session for a write that was applied before. It reads the store, so that it reveals nothing
// after a logout.
func (c Call) loadApplied() (*sessiondb.Session, error) {
	s, err := c.sessions.Load(c.Context(), c.id, sessiondb.LoadOptions{
		Level: record.Latest, Passive: true, Lazy: true, Proof: c.Request.Header.Get(proofHeader),
	})
	switch {
	case errors.Is(err, store.ErrUnavailable), errors.Is(err, budget.ErrExhausted):
		return nil, store.ErrAmbiguous // err would tell the client that nothing was written
	case err != nil:
		return nil, err
	}
	return s, c.reserveReplay(s)
}

// replayTransaction pairs the recorded versions with the documents that the request names.
func (c Call) replayTransaction(versions []proto.Version, body []byte) error {
	var request struct{ Writes []documentRead }
	if json.Unmarshal(body, &request) != nil || len(request.Writes) != len(versions) {
		return fmt.Errorf("%w: the idempotency record does not match the transaction", proto.ErrCorrupt)
	}
	written := make([]document.Written, len(versions))
	for i, version := range versions {
		written[i] = document.Written{ID: request.Writes[i].Document, Version: version}
	}
	return c.writeTransactionResult(written)
}

// bufferedResponse is an http.ResponseWriter that buffers the response.
type bufferedResponse struct {
	to     http.ResponseWriter // nil if the response is only recorded
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *bufferedResponse) Header() http.Header { return a.header }

func (a *bufferedResponse) WriteHeader(status int) { a.status = status }

func (a *bufferedResponse) Write(p []byte) (int, error) { return a.body.Write(p) }

// Unwrap lets SetTimeout reach the connection to change its deadline.
func (a *bufferedResponse) Unwrap() http.ResponseWriter { return a.to }
