package admin

import (
	"fmt"
	"testing"
)

// wantFetch checks that a visit reaches the origin.
func (o *operator) wantFetch(after, target string) {
	o.t.Helper()
	before := o.fetches.Load()
	o.visit(target)
	if o.fetches.Load() == before {
		o.t.Errorf("after %s, %s was served from the cache", after, target)
	}
}

func TestPurgeTrimsOrRefusesWhiteSpace(t *testing.T) {
	o := newOperator(t)
	const page = "http://shop.test/shop/catalog"
	o.visit(page)
	for request, accept := range map[string]string{
		`POST /v1/purge {"urls":["/shop/catalog\u0020"]}`:           "application/json",
		`POST /v1/purge {"urls":["\u0020` + page + `\n"]}`:          "application/json",
		`POST /v1/purge {"prefix":"/shop\u00a0"}`:                   "application/json",
		`POST /cache/purge?what=%E2%80%8B/shop/catalog%E2%80%8B`:    "text/html",
		`POST /cache/purge?what=/shop/catalog+`:                     "text/html",
		`POST /cache/purge?by=prefix&what=+/shop/+&tenant=Default+`: "text/html",
	} {
		o.send(request, 200, accept)
		o.wantFetch(request, page)
	}
	o.api(`PUT /v1/tenants/blog {"hosts":["blog.test"]}`, 201, nil)
	for _, body := range []string{
		`{"urls":["\t"]}`, `{"tags":["\t"]}`, `{"groups":["\t"]}`, `{"urls":["/shop/catalog"],"prefix":"\t"}`,
		`{"urls":["\thttp://blog.test/"]}`, `{"urls":["/a\u0020/b"]}`, `{"prefix":"/a,\u0020http://shop.test/b"}`,
	} {
		o.api("POST /v1/purge "+body, 400, nil)
	}
	o.api(cacheAPI+`purge {"application":"shop","cache":"products","tags":["\t"]}`, 400, nil)
	o.send("POST /cache/purge?by=tag&what=+", 400, "text/html")
	o.send("POST /cache/purge?what=/a+/b", 400, "text/html")
}

func TestClearCoversAllTenants(t *testing.T) {
	o := newOperator(t)
	pages := []string{"http://shop.test/"}
	for i := range 3 {
		o.api(fmt.Sprintf(`PUT /v1/tenants/t%d {"hosts":["t%[1]d.test"]}`, i), 201, nil)
		pages = append(pages, fmt.Sprintf("http://t%d.test/", i))
	}
	for _, page := range pages {
		o.visit(page)
	}
	o.page("GET /cache?tenant=t1", "of all tenants", `href="/cache/purge-all"`)
	o.page("POST /cache/purge-all", "Purged for all tenants", "Confirmed by n1, n2")
	for _, page := range pages {
		o.wantFetch("Clear", page)
	}
	o.logIn("admin:t1", "t1")
	o.page("GET /cache", "/cache/purge?by=all&tenant=t1")
	o.send("POST /cache/purge-all?tenant=t1", 403, "text/html")
}
