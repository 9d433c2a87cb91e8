package api

import (
	"fmt"
	"net/http"
	"testing"
)

func TestTenantLifecycle(t *testing.T) {
	r := newRig(t)
	made := r.expect(http.StatusCreated, http.MethodPut, "/v1/tenants/shop",
		`{"hosts":["Shop.example.com:443"],"settings":{"limits.rate":50}}`, "If-None-Match: *")
	if got := fmt.Sprint(made.body["hosts"], made.body["settings"]); got != "[shop.example.com] map[limits.rate:50]" {
		t.Errorf("created tenant = %s, want the normalized host and the setting", got)
	}
	old := "If-Match: " + made.header.Get("ETag")
	r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", http.MethodPut, "/v1/tenants/shop", `{}`,
		"If-None-Match: *")
	changed := r.expect(http.StatusOK, http.MethodPut, "/v1/tenants/shop", `{"hosts":["shop.example.com"]}`, old)
	r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", http.MethodPut, "/v1/tenants/shop", `{}`, old)
	r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", http.MethodDelete, "/v1/tenants/shop", ``,
		old)
	r.expectProblem(http.StatusConflict, "host-taken", http.MethodPut, "/v1/tenants/blog",
		`{"hosts":["SHOP.example.com."]}`)
	r.expect(http.StatusNotModified, http.MethodGet, "/v1/tenants/shop", "",
		"If-None-Match: "+changed.header.Get("ETag"))

	r.expect(http.StatusNoContent, http.MethodDelete, "/v1/tenants/shop", ``, "If-Match: "+changed.header.Get("ETag"))
	r.expectProblem(http.StatusNotFound, "tenant-gone", http.MethodGet, "/v1/tenants/shop", ``)
	r.expectProblem(http.StatusNotFound, "tenant-gone", http.MethodDelete, "/v1/tenants/shop", ``)
}

func TestTenantBatchPutAndPagination(t *testing.T) {
	r := newRig(t)
	r.expect(http.StatusOK, http.MethodPut, "/v1/tenants",
		`{"tenants":[{"name":"a","hosts":["x.example"]},{"name":"b"},{"name":"c"}]}`)
	// Move the host from a to b.
	r.expect(http.StatusOK, http.MethodPut, "/v1/tenants",
		`{"tenants":[{"name":"a"},{"name":"b","hosts":["x.example"]}]}`)
	r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPut, "/v1/tenants",
		`{"tenants":[{"name":"d"},{"name":"D"}]}`)
	first := r.expect(http.StatusOK, http.MethodGet, "/v1/tenants?limit=2", "")
	second := r.expect(http.StatusOK, http.MethodGet, "/v1/tenants?after="+first.body["next"].(string), "")
	all := len(first.body["tenants"].([]any)) + len(second.body["tenants"].([]any))
	if all != 3 || second.body["next"] != nil {
		t.Errorf("listed %d tenants, want 3 and no further page: %s%s", all, first.text, second.text)
	}
}

func TestPutTenantRejectsInvalidInput(t *testing.T) {
	r := newRig(t)
	for path, body := range map[string]string{
		"/v1/tenants/default":  `{}`,
		"/v1/tenants/UPPER":    `{}`,
		"/v1/tenants/a":        `{"hosts":["https://a.example"]}`,
		"/v1/tenants/b":        `{"name":"c"}`,
		"/v1/tenants/c":        `{"settings":{"a":[1]}}`,
		"/v1/tenants/d":        `{"host":"a.example"}`,
		"/v1/tenants/e?create": `{}`,
		"/v1/tenants":          `{"tenants":[]}`,
	} {
		r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPut, path, body)
	}
}
