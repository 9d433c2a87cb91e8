package authority

import (
	"net"
	"strings"
	"testing"
)

func TestParseNormalizes(t *testing.T) {
	for text, want := range map[string]string{
		"shop.example":         "shop.example",
		"SHOP.Example.:8080":   "shop.example:8080",
		"my_app:80":            "my_app:80",
		"192.0.2.7:443":        "192.0.2.7:443",
		"[2001:DB8:0::1]:8443": "[2001:db8::1]:8443",
		"[::1]":                "[::1]",
		"":                     "", // HTTP/1.0 requests may omit the host
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("Parse(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestParseRejectsInvalidHosts(t *testing.T) {
	for _, text := range []string{
		"shop.example/dir", "shop.example?a", "shop.example#a", "ann@shop.example", "shop.example:80/dir", "a b", "a,b",
		"a\x00b", "a\\b", "a%2fb", "bücher.example",
		"*.shop.example", ".", "..", ".a", "a..b", "a..", strings.Repeat("a", 254),
		":80", "a:", "a:b", "a:080", "a:0", "a:65536", "a:123456", "a:1:2", "a:-1", "2001:db8::1",
		"[", "]", "[]", "[::1", "::1]", "[::1]80", "[::1]:", "[::1]]", "[[::1]]", "[::1%25eth0]", "[::1%eth0]",
		"[192.0.2.7]", "[a]", "a[::1]",
	} {
		if got, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) = %q, want an error", text, got)
		}
	}
}

// FuzzParse checks that Parse is idempotent, and that Name agrees with net.SplitHostPort.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"shop.example:80", "[::ffff:1.2.3.4]:8080", "SHOP.example.", "a:b:c"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := Parse(text)
		if err != nil || parsed == "" {
			return
		}
		if again, err := Parse(parsed); again != parsed || err != nil {
			t.Errorf("Parse(%q) = %q, which reparses as %q, %v, want no change", text, parsed, again, err)
		}
		if strings.ContainsAny(parsed, "/?#@ \t%*~\\") || strings.ToLower(parsed) != parsed {
			t.Errorf("Parse(%q) = %q, want lower case without delimiters", text, parsed)
		}
		name := Name(parsed)
		host, port, err := net.SplitHostPort(parsed)
		if err != nil {
			host, port, err = net.SplitHostPort(parsed + ":1")
		}
		if host != name || port == "" || err != nil {
			t.Errorf("Name(%q) = %q, but SplitHostPort = %q, %q, %v", parsed, name, host, port, err)
		}
	})
}
