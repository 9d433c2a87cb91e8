package api

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const transactions = "/v1/transactions"

func TestTransactionEndpointIsAtomic(t *testing.T) {
	r := newRig(t)
	version := func(id string) string {
		t.Helper()
		return strings.Trim(r.expect(http.StatusOK, http.MethodGet, "/v1/documents/"+id, "").header.Get("ETag"), `"`)
	}
	for _, id := range []string{"rate", "ann", "old"} {
		r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/"+id, "1")
	}
	body := fmt.Sprintf(`{"reads": [{"document": "rate", "ifMatch": "%s"}, {"document": "lock", "ifNoneMatch": "*"}],
		"writes": [
		{"document": "ann", "ifMatch": "\"%s\"", "json": {"money": 3}},
		{"document": "b/n", "ifNoneMatch": "*", "base64": "AP8=", "contentType": "image/x", "ttl": "1h"},
		{"document": "old", "ifMatch": "*", "delete": true}]}`, version("rate"), version("ann"))
	done := r.expect(http.StatusOK, http.MethodPost, transactions, body)

	ann := r.expect(http.StatusOK, http.MethodGet, "/v1/documents/ann", "")
	ben := r.expect(http.StatusOK, http.MethodGet, "/v1/documents/b%2Fn", "")
	if ann.text != `{"money": 3}` || ann.header.Get("Content-Type") != "application/json" || ben.text != "\x00\xff" ||
		ben.header.Get("Content-Type") != "image/x" {
		t.Errorf("documents = %q %v and %q %v, want them as written", ann.text, ann.header, ben.text, ben.header)
	}
	end := r.expectProblem(http.StatusNotFound, "document-gone", http.MethodGet, "/v1/documents/old",
		"").header.Get("Klatch-After")
	want := fmt.Sprintf(`{"writes":[{"document":"ann","version":"%s"},{"document":"b/n","version":"%s"},`+
		`{"document":"old","version":"%s"}]}`, version("ann"), version("b%2Fn"), end)
	if strings.TrimSpace(done.text) != want {
		t.Errorf("got  %s\nwant %s", done.text, want)
	}

	refused := r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", http.MethodPost, transactions,
		body)
	if refused.body["document"] != "ann" || refused.body["currentVersion"] != version("ann") {
		t.Errorf("response = %s, want the conflicting document and its version", refused.text)
	}
	now := r.expect(http.StatusOK, http.MethodGet, "/v1/documents/ann", "")
	if now.header.Get("ETag") != ann.header.Get("ETag") {
		t.Error("a refused transaction changed a document")
	}
}

func TestBadTransactionsHaveNoEffect(t *testing.T) {
	r := newRig(t)
	const fine = `{"document": "a", "json": 1}`
	for _, writes := range []string{
		`{"document": "b"}`,
		`{"document": "b", "json": 1, "delete": true}`,
		`{"document": "b", "json": 1, "base64": ""}`,
		`{"document": "b", "base64": "%"}`,
		`{"document": "b", "json": 1, "ifMatch": "soon"}`,
		`{"document": "b", "json": 1, "ifNoneMatch": "7"}`,
		`{"document": "b", "json": 1, "ttl": "1ms"}`,
		`{"document": "b", "json": 1, "etag": "7"}`,
		`{"json": 1}`,
		fine,
	} {
		r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPost, transactions,
			`{"writes": [`+fine+`, `+writes+`]}`)
	}
	r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPost, transactions,
		`{"reads": [{"document": "b"}], "writes": [`+fine+`]}`)
	r.expectProblem(http.StatusRequestEntityTooLarge, "too-large", http.MethodPost, transactions,
		`{"writes": [{"document": "a", "json": "`+strings.Repeat("x", 64<<10)+`"}]}`)
	r.expectProblem(http.StatusNotFound, "document-gone", http.MethodGet, "/v1/documents/a", "")
}

func TestTransactionAcceptsMaxSizeDocuments(t *testing.T) {
	r := newRig(t)
	largest := base64.StdEncoding.EncodeToString(make([]byte, 64<<10))
	r.expect(http.StatusOK, http.MethodPost, transactions,
		`{"writes": [{"document": "a", "base64": "`+largest+`"}, {"document": "b", "base64": "`+largest+`"}]}`)
}
