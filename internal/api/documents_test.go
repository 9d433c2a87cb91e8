package api

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
	"klatch/store"
)

func TestDocumentRoundTrip(t *testing.T) {
	r := newRig(t)
	const body = "\x00\xff{not json"
	for _, c := range []struct{ id, sent, stored string }{
		{"a", "text/plain; charset=latin1", "text/plain; charset=latin1"},
		{"with%2Fslash%20and%20%C3%BC", "", "application/octet-stream"},
		{strings.Repeat("i", 1024), "application/json", "application/json"},
	} {
		path := "/v1/documents/" + c.id
		r.expectProblem(http.StatusNotFound, "document-gone", http.MethodGet, path, "")
		created := r.expect(http.StatusCreated, http.MethodPut, path, body, "Content-Type: "+c.sent)
		got := r.expect(http.StatusOK, http.MethodGet, path, "")
		if got.text != body || got.header.Get("Content-Type") != c.stored ||
			got.header.Get("ETag") != created.header.Get("ETag") {
			t.Errorf("GET %.20s = %q, %v; want the stored document", c.id, got.text, got.header)
		}
		head := r.expect(http.StatusOK, http.MethodHead, path, "")
		if head.text != "" || head.header.Get("Content-Length") != "11" ||
			head.header.Get("ETag") != created.header.Get("ETag") {
			t.Errorf("HEAD %.20s = %q, %v; want the headers of GET and no body", c.id, head.text, head.header)
		}
		r.expect(http.StatusNotModified, http.MethodGet, path, "", "If-None-Match: "+got.header.Get("ETag"))
		changed := r.expect(http.StatusOK, http.MethodPut, path, "")
		got = r.expect(http.StatusOK, http.MethodGet, path, "", "If-None-Match: "+got.header.Get("ETag"))
		if got.text != "" || got.header.Get("ETag") != changed.header.Get("ETag") {
			t.Errorf("GET %.20s after PUT = %q, %v; want an empty body and the new ETag", c.id, got.text, got.header)
		}
	}
}

func TestDocumentPreconditions(t *testing.T) {
	r := newRig(t)
	const path = "/v1/documents/a"
	refused := func(method string, headers ...string) testResponse {
		t.Helper()
		return r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", method, path, "refused",
			headers...)
	}
	refused(http.MethodPut, "If-Match: *")
	refused(http.MethodPut, `If-Match: "7"`)
	refused(http.MethodDelete, `If-Match: "7"`)
	first := r.expect(http.StatusCreated, http.MethodPut, path, "1", "If-None-Match: *").header.Get("ETag")
	refused(http.MethodPut, "If-None-Match: *")
	second := r.expect(http.StatusOK, http.MethodPut, path, "2", "If-Match: "+first).header.Get("ETag")
	for _, method := range []string{http.MethodPut, http.MethodDelete} {
		if a := refused(method, "If-Match: "+first); `"`+a.body["currentVersion"].(string)+`"` != second {
			t.Errorf("%s: currentVersion %v, want %s", method, a.body["currentVersion"], second)
		}
	}
	if got := r.expect(http.StatusOK, http.MethodGet, path, ""); got.text != "2" {
		t.Errorf("a refused request changed the document to %q", got.text)
	}
	end := r.expect(http.StatusNoContent, http.MethodDelete, path, "", "If-Match: "+second).header.Get("Klatch-After")
	for _, a := range []testResponse{
		r.expect(http.StatusNoContent, http.MethodDelete, path, ""),
		r.expectProblem(http.StatusNotFound, "document-gone", http.MethodGet, path+"?consistency=latest", "",
			"Klatch-After: "+end),
	} {
		if end == "" || a.header.Get("Klatch-After") != end {
			t.Errorf("Klatch-After %q, want %q", a.header.Get("Klatch-After"), end)
		}
	}
	r.expect(http.StatusCreated, http.MethodPut, path, "3", "If-None-Match: *")
}

func TestDocumentTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		const path = "/v1/documents/a"
		for _, ttl := range []string{"never", "30m", "3600", "9600h"} {
			r.expect(http.StatusCreated, http.MethodPut, path+"?ttl="+ttl, "x")
			r.expect(http.StatusNoContent, http.MethodDelete, path, "")
		}
		r.expect(http.StatusCreated, http.MethodPut, path+"?ttl=1s", "x")
		time.Sleep(time.Second - time.Millisecond)
		r.expect(http.StatusOK, http.MethodGet, path, "")
		time.Sleep(time.Millisecond)
		r.expect(http.StatusNotFound, http.MethodGet, path, "")
	})
}

func TestBadDocumentRequestsHaveNoEffect(t *testing.T) {
	r := newRig(t)
	const path = "/v1/documents/a"
	etag := r.expect(http.StatusCreated, http.MethodPut, path, "x").header.Get("ETag")
	for _, c := range []struct {
		status           int
		name             string
		method, at, body string
		header           string
	}{
		{413, "too-large", "PUT", path, strings.Repeat("b", 64<<10+1), "X-None: 1"},
		{400, "bad-request", "PUT", "/v1/documents/" + strings.Repeat("i", 1025), "y", "X-None: 1"},
		{400, "bad-request", "GET", "/v1/documents/" + strings.Repeat("i", 1025), "", "X-None: 1"},
		{400, "bad-request", "PUT", path, "y", "Content-Type: " + strings.Repeat("t", 257)},
		{400, "bad-request", "PUT", path, "y", "Content-Encoding: gzip"},
		{400, "bad-request", "PUT", path, "y", "Content-Range: bytes 0-0/2"},
		{400, "bad-request", "PUT", path, "y", `If-None-Match: "7"`},
		{400, "bad-request", "DELETE", path, "", `If-Match: "1", "2"`},
		{400, "bad-request", "PUT", path + "?ttl=soon", "y", "X-None: 1"},
		{400, "bad-request", "PUT", path + "?ttl=0", "y", "X-None: 1"},
		{400, "bad-request", "PUT", path + "?ttl=10ms", "y", "X-None: 1"},
		{400, "bad-request", "PUT", path + "?tll=1h", "y", "X-None: 1"},
		{400, "bad-request", "GET", path + "?passive", "", "X-None: 1"},
		{400, "bad-request", "GET", path, "", "Klatch-After: yesterday"},
		{405, "method-not-allowed", "PATCH", path, "y", "X-None: 1"},
		{404, "not-found", "PUT", "/v1/documents/", "y", "X-None: 1"},
	} {
		r.expectProblem(c.status, c.name, c.method, c.at, c.body, c.header)
	}
	if now := r.expect(http.StatusOK, http.MethodGet, path, ""); now.header.Get("ETag") != etag {
		t.Errorf("a refused request changed the document: %s", now.text)
	}
}

func TestGetDocumentReportsCorruption(t *testing.T) {
	r := newRig(t)
	key := proto.NewKey(proto.DefaultTenant, proto.KindDocument, "a")
	if _, err := r.store.Put(t.Context(), key, []byte{1}, store.PutOptions{TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	r.expectProblem(http.StatusInternalServerError, "document-corrupt", http.MethodGet, "/v1/documents/a", "")
	r.expect(http.StatusNoContent, http.MethodDelete, "/v1/documents/a", "")
	r.expectProblem(http.StatusNotFound, "document-gone", http.MethodGet, "/v1/documents/a", "")
}
