package proxy

import (
	"net/http"
	"strings"
	"testing"

	"klatch/internal/access"
	"klatch/internal/testkit/moduletest"
)

func TestExplainCommandIsForWhoeverMayPurge(t *testing.T) {
	tokenFiles, lines := map[string]string{}, ""
	for _, scope := range []string{"read", "write:default", "write:a"} {
		secret, line, err := access.NewToken(strings.ReplaceAll(scope, ":", "-"), scope)
		if err != nil {
			t.Fatal(err)
		}
		tokenFiles[scope] = fileWith(t, secret)
		lines += line + "\n"
	}
	n := startWithTenants(t, texts{
		"api-tokens": fileWith(t, lines),
		"rules":      "[{name: carts, match: {cookie: cart}, bypass: true}]",
		"origin.url": serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Cache-Control", "public, max-age=3600")
		}),
	})
	n.send(t, "proxy", "shop.example:8080", http.MethodGet, "/", "")
	for _, c := range []struct{ scope, args, want string }{
		{"write:default", "http://shop.example:8080", "result: cached"},
		{"write:default", "https://shop.example:8080", "result: cacheable\nreason: uri-miss"},
		{"write:default", "http://shop.example/ -H A:1 -H Cookie:cart=1", "reason: rule 1 (carts)"},
		{"write:default", "/tea", "Give the whole URL"},
		{"write:default", "http://shop.example/ -H Cookie", "Write header 1"},
		{"write:default", "http://shop.example/ -H Klatch-Tenant:a", "Leave out header 1"},
		{"write:a", "--tenant a http://a.example/ -H Cookie:cart=1", "result: cacheable"},
		{"write:a", "--tenant a http://b.example/", "not a host of the tenant a"},
		{"write:a", "--tenant b http://b.example/", "lacks the scope"},
		{"read", "http://shop.example/", "lacks the scope"},
	} {
		args := []string{"explain", "--admin", n.Address("admin"), "--token-file", tokenFiles[c.scope]}
		got, err := moduletest.Run(t, New(), append(args, strings.Fields(c.args)...)...)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("explain %s with %s = %q, want %q", c.args, c.scope, got, c.want)
		}
	}
}
