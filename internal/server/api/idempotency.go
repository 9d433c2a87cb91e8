package api

import (
	"bytes"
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

// repeatableHandler marks a handler that accepts Idempotency-Key. All other writes reject the header.
type repeatableHandler struct{ handler }

// repeatable returns a handler that applies a request with an Idempotency-Key at most once. See sessionResources for
// find.
func repeatable(find func(ofTenant) ofTenant, handle ofTenant) handler {
	return repeatableHandler{find(func(a tenantAPI, w http.ResponseWriter, r *http.Request) {
		if r.Header[keyHeader] == nil {
			handle(a, w, r)
		} else {
			a.applyOnce(w, r, handle)
		}
	})}
}

// applyOnce serves a request that has an Idempotency-Key. If the request has already been applied, it replays the
// recorded response; otherwise it calls handle, which passes a.operation to its write so that the idempotency record is
// committed atomically with it.
func (a tenantAPI) applyOnce(w http.ResponseWriter, r *http.Request, handle ofTenant) {
	key, err := idempotencyKey(r.Header[keyHeader])
	if err != nil {
		problem.BadRequest("Header %s: %v.", keyHeader, err).Write(w)
		return
	}
	body, ok := readBody(w, r, min(maxTransactionBody*a.Sessions.MaxBytes(), store.MaxValueBytes))
	if !ok {
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", r.URL.RawQuery, r.Header.Get("Content-Type"), body))
	content := hash[:]

	a.operation = a.Documents.Operation(func(result any) *proto.Operation {
		resp := &bufferedResponse{header: http.Header{}}
		a.writeResult(resp, r, result)
		return resp.toRecord(content)
	}, a.caller, r.Method, r.URL.EscapedPath(), r.PathValue("id"), key)
	if _, running := a.running.LoadOrStore(a.operation.Key(), nil); running {
		problem.StillRunning().Write(w)
		return
	}
	defer a.running.Delete(a.operation.Key())

	switch done, err := a.operation.Find(r.Context()); {
	case err != nil:
		problem.Of(err).Write(w)
		return
	case done != nil:
		a.replay(w, r, done, content, handle)
		return
	}
	resp := &bufferedResponse{to: w, header: http.Header{}}
	handle(a, resp, r)
	if resp.status >= http.StatusBadRequest ||
		errors.Is(a.operation.Keep(r.Context(), resp.toRecord(content)), record.ErrApplied) {
		// Another node may have applied the request concurrently, or the store's response may have been lost.
		switch done, err := a.operation.Find(r.Context()); {
		case errors.Is(err, store.ErrAmbiguous):
			problem.Of(err).Write(w)
			return
		case err == nil && done != nil:
			a.replay(w, r, done, content, handle)
			return
		}
	}
	resp.send()
}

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
func (a tenantAPI) writeResult(w http.ResponseWriter, r *http.Request, result any) {
	switch done := result.(type) {
	case *session.Session:
		writeSession(w, done)
	case []document.Written:
		switch r.Method {
		case http.MethodPut:
			writePutResult(w, done[0].Version, done[0].Created)
		case http.MethodDelete:
			writeDeleteResult(w, done[0].Version)
		default:
			a.writeTransactionResult(w, done)
		}
	default: // session deletion
		w.WriteHeader(http.StatusNoContent)
	}
}

// replay replays the response to a request that has already been applied.
func (a tenantAPI) replay(
	w http.ResponseWriter, r *http.Request, done *proto.Operation, content []byte, handle ofTenant,
) {
	if !bytes.Equal(done.Content, content) {
		problem.KeyReused().Write(w)
		return
	}
	if strings.HasPrefix(r.Pattern, "/v1/session") && r.Method == http.MethodDelete {
		// The first node may have crashed before notifying its peers, so repeat the delete. This is safe because
		// session IDs are never reused.
		r.Header.Del("If-Match")
		a.operation = nil
		handle(a, w, r)
		return
	}
	for i := 0; i+1 < len(done.Header); i += 2 {
		w.Header().Set(done.Header[i], done.Header[i+1])
	}
	if a.shown.Secret != "" { // the cookie contains a secret, so it was not recorded
		after, _ := proto.ParseVersion(strings.Trim(w.Header().Get("ETag"), `"`))
		opts := session.LoadOptions{After: after, Passive: true}
		if s, err := a.Sessions.Load(r.Context(), r.PathValue("id"), opts); err == nil {
			a.renewCookie(w, r, s)
		}
	}
	w.WriteHeader(done.Status)
	_, _ = w.Write(done.Body) // fails only if the client is gone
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

// Unwrap lets within reach the connection to change its deadline.
func (a *bufferedResponse) Unwrap() http.ResponseWriter { return a.to }

func (a *bufferedResponse) send() {
	maps.Copy(a.to.Header(), a.header)
	if a.status != 0 {
		a.to.WriteHeader(a.status)
	}
	_, _ = a.to.Write(a.body.Bytes()) // fails only if the client is gone
}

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
