package redact

import (
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	digits    = "0123456789"
	hex       = digits + "abcdef"
	lower     = digits + "abcdefghijklmnopqrstuvwxyz"
	alnum     = lower + "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	base64URL = alnum + "-_"
)

// idFormats are the session IDs of common frameworks. # stands for a random character.
var idFormats = map[string]struct{ alphabet, shape string }{
	"express-session":   {base64URL, strings.Repeat("#", 32)},
	"PHP":               {lower[:32], strings.Repeat("#", 26)},
	"PHP, 6 bits":       {alnum + ",-", strings.Repeat("#", 22)},
	"Spring, ASP.NET":   {hex, "########-####-4###-a###-############"},
	"Django":            {lower, strings.Repeat("#", 32)},
	"Laravel":           {alnum, strings.Repeat("#", 40)},
	"Rails, Tomcat":     {hex, strings.Repeat("#", 32)},
	"Flask, scs":        {base64URL, strings.Repeat("#", 43)},
	"gorilla/redistore": {"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", strings.Repeat("#", 52)},
	"Base64":            {alnum + "+/", strings.Repeat("#", 43) + "="},
}

// places are the names and URLs in which an ID appears as @.
var places = []string{
	"@", "@:lock", "{@}:cart", "lock:@", "myapp:@", "myapp_@", "sess:@",
	"PHPREDIS_SESSION:@", "PHPREDIS_SESSION:@_LOCK",
	"spring:session:sessions:@", "spring:session:sessions:expires:@", ":1:django.contrib.sessions.cache@",
	":1:django.contrib.sessions.cached_db@", "laravel_database_laravel_cache_:@", "laravel-database-laravel-cache-@",
	"_session_id:2::@", "scs:session:@", "session_@", "SampleInstance@", "\xac\xed\x00\x05t\x00$@",
	strings.Repeat("a:", 125) + "@",
	"http://shop.example/reset/@", "http://shop.example/@/app.js", "http://shop.example/a;jsessionid=@",
	"http://shop.example/app.js?a=1&b=@", "/?PHPSESSID=@&page=2", "/?@",
}

func TestSessionIDsNeverShow(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for framework, format := range idFormats {
		for range 10 {
			id := strings.Map(func(c rune) rune {
				if c == '#' {
					return rune(format.alphabet[r.IntN(len(format.alphabet))])
				}
				return c
			}, format.shape)
			for _, place := range places {
				text, mask := strings.Replace(place, "@", id, 1), Name
				if strings.Contains(place, "/") {
					if mask = URL; !strings.Contains(place, "?") {
						text = strings.Replace(place, "@", strings.ReplaceAll(id, "/", "%2F"), 1)
					}
				}
				got := mask(text)
				shown, _, masked := strings.Cut(got, ellipsis)
				// The beginning of an ID may pass for a word.
				if exposed := len(shown) - strings.Index(place, "@"); !masked || exposed > max(len(id)-minHidden, 0) {
					t.Fatalf("%s: %q is shown as %q", framework, text, got)
				}
			}
		}
	}
}

func TestOrdinaryNamesAreUnchanged(t *testing.T) {
	for _, name := range []string{
		"", "greeting", "cart:42", "user:1234567:profile", "leaderboard:2026-12-27", "rate_limit:203.0.113.7", "größe",
		"product_catalog_page_17", "bull:mail:wait", "sess:", "sessions", "author:ann@example.com", "[7 en]",
	} {
		if got := Name(name); got != name {
			t.Errorf("Name(%q) = %q, want it unchanged", name, got)
		}
	}
	for _, url := range []string{
		"http://127.0.0.1:8080/", "https://auth.d111111abcdef8.example/auth/login", "/cookie-policy",
		"https://shop.example/blog/2026/how-to-cache-with-http2?page=2&utm_source=newsletter",
		"/assets/main-4f3a2b1c9d8e7f6a5b4c.css", "/wiki/Gr%C3%BCner_Tee_aus_Japan", "/blog/how-to-deploy-on-k8s",
	} {
		if got := URL(url); got != url {
			t.Errorf("URL(%q) = %q, want it unchanged", url, got)
		}
	}
}

func TestLabelsMaskShortSecrets(t *testing.T) {
	for got, want := range map[string]string{
		Name("sess:abc"): "sess:", Name("app:Token_1"): "app:Token_", Name("otp:123456"): "otp:",
		URL("/a?b=1&sid=7&c"): "/a?b=1&sid=", URL("/callback?code=x"): "/callback?code=",
		URL("/?pwd=hunter2"): "/?pwd=", URL("/?pass=x"): "/?pass=",
	} {
		if !strings.HasPrefix(got, want+ellipsis) {
			t.Errorf("got %q, want %q and a fingerprint", got, want+ellipsis)
		}
	}
}

func FuzzMaskIsShortAndPrintable(f *testing.F) {
	for _, text := range append(places, "a…b", "\x1b[2J", strings.Repeat("€", 200), "http://a/b.js", "http://a.js") {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, got := range []string{Name(text), URL(text)} {
			shown, _, _ := strings.Cut(got, ellipsis)
			if len(got) > 267 || !utf8.ValidString(got) || strings.ContainsFunc(shown, unprintable) ||
				!strings.HasPrefix(text, shown) {
				t.Errorf("%q is shown as %q", text, got)
			}
		}
	})
}
