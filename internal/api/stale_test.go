package api

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A node that has missed the invalidation of a record must respond to each write, and leave the record, like a node
// that has nothing cached.
func TestWritesDoNotDependOnStaleEntries(t *testing.T) {
	const cached, doc = `{"a":1}`, "/v1/documents/d"
	type write struct{ method, path, body string } // "SESSION" stands for the path of the session
	outcome := func(w write, condition, missed string, stale bool) (result string) {
		synctest.Test(t, func(t *testing.T) {
			peer := newRig(t)
			r := newRigOn(t, peer.store, 2)
			path := doc
			if strings.HasPrefix(w.path, "SESSION") {
				path, _ = peer.create("{}")
			}
			old := peer.do(http.MethodPut, path, cached).header.Get("ETag")
			if stale {
				r.expect(http.StatusOK, http.MethodGet, path, "")
			}
			time.Sleep(time.Millisecond)
			current := cmp.Or(peer.do(missed, path, `{"a":"text","b":2}`).header.Get("ETag"), `"1"`)
			if stale {
				r.expect(http.StatusNotModified, http.MethodGet, path, "", "If-None-Match: "+old)
			}
			time.Sleep(time.Millisecond)
			fill := strings.NewReplacer("SESSION", path, "OLD", old, "CURRENT", current).Replace
			status := r.do(w.method, fill(w.path), fill(w.body), fill(condition)).status
			left := peer.do(http.MethodGet, path+"?consistency=latest", "")
			result = fmt.Sprintln(status, left.status, left.body["attributes"], left.body["a"])
		})
		return result
	}
	for _, w := range []write{
		{http.MethodPut, "SESSION", cached},
		{http.MethodPatch, "SESSION", cached},
		{http.MethodPatch, "SESSION", `{"b":null}`},
		{http.MethodPost, "SESSION/save", `{}`},
		{http.MethodPost, "SESSION/add", `{"a":0}`},
		{http.MethodPost, "SESSION/append", `{"a":0}`},
		{http.MethodDelete, "SESSION", ""},
		{http.MethodPut, doc, cached},
		{http.MethodDelete, doc, ""},
		{http.MethodPost, transactions, `{"reads":[{"document":"d","ifMatch":OLD}]}`},
		{http.MethodPost, transactions, `{"reads":[{"document":"d","ifMatch":CURRENT}]}`},
	} {
		for _, condition := range []string{"Accept: */*", "If-Match: OLD", "If-Match: CURRENT", "If-None-Match: *"} {
			for _, missed := range []string{http.MethodPut, http.MethodDelete} {
				got, want := outcome(w, condition, missed, true), outcome(w, condition, missed, false)
				if got != want {
					t.Errorf("%v with %q, after a missed %s: got %q, want %q", w, condition, missed, got, want)
				}
			}
		}
	}
}
