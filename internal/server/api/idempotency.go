package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"

	"github.com/dunglas/httpsfv"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/web/problem"
	"klatch/proto"
	"klatch/store"
)

// keyHeader lets a client identify retries of a request; see draft-ietf-httpapi-idempotency-key-header.
const keyHeader = "Idempotency-Key"

// applyOnce serves a request that has an Idempotency-Key. If the request has already been applied, it replays the
// recorded response; otherwise it calls handle, which writes with [call.writeContext].
func (c call) applyOnce(handle handler) error {
	key, err := idempotencyKey(c.Header[keyHeader])
	if err != nil {
		return problem.BadRequest("Header %s: %v.", keyHeader, err)
	}
	body, err := c.readBody(c.maxTransactionBody())
	if err != nil {
		return err
	}
	c.Body = io.NopCloser(bytes.NewReader(body))
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", c.URL.RawQuery, c.Header.Get("Content-Type"), body))
	content := hash[:]

	c.operation = c.Documents.Operation(func(result any) *proto.Operation {
		resp := &bufferedResponse{header: http.Header{}}
		c.respond(resp, func(c call) error { return c.writeResult(result) })
		return resp.toRecord(content)
	}, c.caller.Name, c.Method, c.URL.EscapedPath(), c.PathValue("id"), key)
	if _, running := c.running.LoadOrStore(c.operation.Key(), nil); running {
		return problem.New(http.StatusConflict, "request-running",
			"The first request with this Idempotency-Key is still running",
			"No changes were made. Send it again to get the original response.").Retry(1)
	}
	defer c.running.Delete(c.operation.Key())

	switch done, err := c.operation.Find(c.Context()); {
	case err != nil:
		return err
	case done != nil:
		return c.replay(done, content, handle)
	}
	resp := &bufferedResponse{to: c.w, header: http.Header{}}
	c.respond(resp, handle)
	if resp.status >= http.StatusBadRequest ||
		errors.Is(c.operation.Keep(c.Context(), resp.toRecord(content)), record.ErrApplied) {
		// Another node may have applied the request concurrently, or the store's response may have been lost.
		switch done, err := c.operation.Find(c.Context()); {
		case errors.Is(err, store.ErrAmbiguous):
			return err
		case err == nil && done != nil:
			return c.replay(done, content, handle)
		}
	}
	maps.Copy(c.w.Header(), resp.header)
	return c.write(max(resp.status, http.StatusOK), resp.body.Bytes())
}

// writeContext returns the context for the request's write. With an Idempotency-Key, it makes the idempotency record
// commit atomically with the write.
func (c call) writeContext() context.Context { return record.WithOperation(c.Context(), c.operation) }

// idempotencyKey parses the header, which must be a single quoted string.
func idempotencyKey(fields []string) (string, error) {
	item, err := httpsfv.UnmarshalItem(fields)
	key, ok := item.Value.(string)
	if err != nil || !ok {
		return "", errors.New(`send one string in quotes, such as "8e03978e-40d5-43e8-bc93-6894a57f9324"`)
	}
	return key, record.CheckOperationKey(key)
}

// writeResult writes the response for the result of an idempotent write.
func (c call) writeResult(result any) error {
	switch done := result.(type) {
	case *session.Session:
		return c.writeSession(done)
	case []document.Written:
		switch c.Method {
		case http.MethodPut:
			return c.writePutResult(done[0].Version, done[0].Created)
		case http.MethodDelete:
			return c.writeDeleteResult(done[0].Version)
		default:
			return c.writeTransactionResult(done)
		}
	default: // session deletion
		return c.noContent()
	}
}

// replay replays the response to a request that has already been applied.
func (c call) replay(done *proto.Operation, content []byte, handle handler) error {
	if !bytes.Equal(done.Content, content) {
		return problem.New(http.StatusUnprocessableEntity, "idempotency-key-reused",
			"The Idempotency-Key is already used",
			"Another request with this Idempotency-Key was applied, and its query, Content-Type or body was "+
				"different. No changes were made. Send it with a new key.")
	}
	if strings.HasPrefix(c.Pattern, "/v1/session") && c.Method == http.MethodDelete {
		// The first node may have crashed before notifying its peers, so repeat the delete. This is safe because
		// session IDs are never reused.
		c.Header.Del("If-Match")
		c.operation = nil
		return handle(c)
	}
	for i := 0; i+1 < len(done.Header); i += 2 {
		c.setHeader(done.Header[i], done.Header[i+1])
	}
	if c.cookie.Secret != "" { // the cookie contains a secret, so it was not recorded
		after, _ := proto.ParseVersion(strings.Trim(c.w.Header().Get("ETag"), `"`))
		opts := session.LoadOptions{After: after, Passive: true}
		if s, err := c.Sessions.Load(c.Context(), c.PathValue("id"), opts); err == nil {
			c.renewCookie(s)
		}
	}
	return c.write(done.Status, done.Body)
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

// Unwrap lets setTimeout reach the connection to change its deadline.
func (a *bufferedResponse) Unwrap() http.ResponseWriter { return a.to }

// keptHeaders lists the response headers that are recorded and replayed. The rest are request-specific or contain a
// secret.
var keptHeaders = []string{"ETag", "Content-Type", "Cache-Control", "Klatch-After"}

// toRecord returns the idempotency record for the response.
func (a *bufferedResponse) toRecord(content []byte) *proto.Operation {
	op := &proto.Operation{Content: content, Status: max(a.status, http.StatusOK), Body: a.body.Bytes()}
	for _, name := range keptHeaders {
		if value := a.header.Get(name); value != "" {
			op.Header = append(op.Header, name, value)
		}
	}
	return op
}
