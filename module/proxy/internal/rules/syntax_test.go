package rules

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseRefusesRegularExpressionsAndLists(t *testing.T) {
	fields := []string{
		`match: {host: "%s"}`, `match: {path: "/%s"}`, `unless: {path: "*/%s"}`, `match: {type: "text/%s"}`,
		`match: {query: "%s"}`, `match: {query: "a=%s"}`, `match: {cookie: "%s"}`, `match: {cookie: "a=%s"}`,
		`match: {header: "%s"}`, `match: {header: "A=%s"}`, `match: {response-header: "A=%s"}`, `match: {method: "%s"}`,
		`ignore-query: "%s"`, `keep-query: "%s"`, `ignore-cookies: "%s"`, `keep-cookies: "%s"`, `key-cookies: "%s"`,
		`vary: "%s"`, `remove-request-headers: "%s"`,
	}
	for _, field := range fields {
		for _, pattern := range []string{
			"(a|b)", "a|b", "(a)", "a,b", "a, b", ".*", "a.+", "^a", "a$", `a\\.b`, `a\\d`, "a[0-9]*", "[Aa]b", "a{2}",
		} {
			text := "[{ttl: 1h, " + fmt.Sprintf(field, pattern) + "}]"
			if _, err := Parse([]byte(text)); err == nil {
				t.Errorf("Parse(%s) succeeded, want an error", text)
			}
		}
	}
	for field, want := range map[string]string{
		`match: {path: "/(cart|admin)/*"}`:   "[/cart, /admin/*]",
		`match: {path: "/cart /admin"}`:      "[/cart, /admin/*]",
		`match: {path: "/account.*"}`:        `write "[.]"`,
		`match: {cookie: "SESS.*"}`:          "SESS*",
		`match: {cookie: "sessions?"}`:       "SESS*",
		`match: {header: "User-Agent=~bot"}`: "regular expressions",
		`match: {host: .s.test}`:             "*.shop.example",

		`set-request-headers: {Host: $host}`:                "no variables",
		`set-request-headers: {A: "https://${host}"}`:       "no variables",
		`set-request-headers: {A: req.http.Host}`:           "no variables",
		`set-request-headers: {A: client.ip}`:               "no variables",
		`set-response-headers: {A: $upstream_cache_status}`: "no variables",
		`set-response-headers: {A: beresp.http.X}`:          "no variables",
	} {
		if _, err := Parse([]byte("[{ttl: 1h, " + field + "}]")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%s) = %v, want an error with %q", field, err, want)
		}
	}
}

func TestPatternsMatchLiterals(t *testing.T) {
	for _, c := range []struct{ condition, target, field string }{
		{`path: "/favicon[.]*"`, "/favicon.ico", ""},
		{`path: "/a[(]1[,]2[)]/[[]id[]]"`, "/a(1,2)/[id]", ""},
		{`path: "/$metadata/c++"`, "/$metadata/c++", ""},
		{`host: "www.*"`, "http://www.example/", ""},
		{`query: "filter[color]=a[|]b"`, "/?filter[color]=a|b", ""},
		{`cookie: ".AspNetCore[.]*"`, "/", "Cookie: .AspNetCore.Session=1"},
		{`header: "X-Real-IP=10.1.*"`, "/", "X-Real-IP: 10.1.2.3"},
		{`header: "Referer=*/post.php?*"`, "/", "Referer: /post.php?a"},
	} {
		l := mustParse(t, "[{bypass: true, match: {"+c.condition+"}}]")
		l = mustParse(t, l.String())
		if !l.Match(request("GET "+c.target, c.field)).Bypass() || l.Match(request("GET /faviconx")).Bypass() {
			t.Errorf("%s does not match exactly %s %s", c.condition, c.target, c.field)
		}
	}
	mustParse(t, `[{set-request-headers: {A: pa$sword, B: $5, C: client.ip.example}}]`)
}

func TestParseAcceptsTheKeyOfTheConfigurationFile(t *testing.T) {
	if got, want := mustParse(t, "rules:\n  - ttl: 1h").String(), `[{"ttl":"1h"}]`; got != want {
		t.Errorf("String() = %s, want %s", got, want)
	}
	if _, err := Parse([]byte("rules: []\norigin: http://a")); err == nil {
		t.Error("Parse ignored a setting beside rules")
	}
}
