package tenant

import (
	"errors"
	"strings"
	"testing"

	"klatch/internal/listener/authority"
	"klatch/proto"
)

func TestFindNormalizesHosts(t *testing.T) {
	known := newTable[string]()
	for name, hosts := range map[string][]string{
		"shop": {"shop.example.com", "Bücher.example", "[2001:DB8::1]", "192.0.2.7:80", "my_app"},
		"all":  {"*.example.com"},
		"deep": {"*.a.example.com."},
	} {
		definition := &proto.Tenant{Name: name, Made: 1, Version: 1}
		for _, text := range hosts {
			host, err := ParseHost(text)
			if err != nil {
				t.Fatal(err)
			}
			definition.Hosts = append(definition.Hosts, host)
		}
		known.apply(definition, nil)
	}
	for text, want := range map[string]string{
		"shop.example.com":       "shop",
		"SHOP.Example.com.:8080": "shop",
		"xn--bcher-kva.example":  "shop",
		"[2001:db8:0::1]:443":    "shop",
		"[2001:db8::1]":          "shop",
		"192.0.2.7:8080":         "shop",
		"my_app:80":              "shop",
		"other.example.com":      "all",
		"OTHER.example.com:1":    "all",
		"x.a.example.com":        "deep",
		"x.y.example.com":        "", // a wildcard matches exactly one label
		"example.com":            "",
		".example.com":           "",
		"*.example.com":          "",
		"":                       "",
		":80":                    "",
		"[":                      "",
		"[::1":                   "",
		"a:b:c":                  "",
		"\xff.example":           "",
		strings.Repeat("a", 300): "",
	} {
		got := ""
		if host, err := authority.Parse(text); err == nil && known.find(host) != nil {
			got = known.find(host).Name
		}
		if got != want {
			t.Errorf("tenant for %.40q = %q, want %q", text, got, want)
		}
	}
}

func TestParseHostRejectsInvalid(t *testing.T) {
	for _, text := range []string{
		"", "*", "*.", "a b", "https://shop.example.com", "a/b", "*.*.example.com", "a..b", "a.b..", ".",
		strings.Repeat("a.", 200), strings.Repeat("a", 64) + ".com",
		"*.192.0.2.7:80:1", "192.0.2.7:http", "[::1]8080", "*.::1", "*.192.0.2.7",
	} {
		if host, err := ParseHost(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("ParseHost(%.40q) = %q, %v, want ErrInvalid", text, host, err)
		}
	}
}

func FuzzHosts(f *testing.F) {
	for _, text := range []string{"shop.example.com:80", "*.Bücher.example.", "[::1]:8080", "::ffff:1.2.3.4", "\xbc0"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		host, err := ParseHost(text)
		if err != nil {
			return
		}
		if again, err := ParseHost(host); err != nil || again != host {
			t.Errorf("ParseHost(%q) = %q, but parsing that again = %q, %v, want no change", text, host, again, err)
		}
		if strings.HasPrefix(host, wildcard) {
			return
		}
		if asked, err := authority.Parse(text); err == nil && authority.Name(asked) != host {
			t.Errorf("lookup key for %q = %q, want %q", text, authority.Name(asked), host)
		}
	})
}

func TestCheckName(t *testing.T) {
	for name, reason := range map[string]string{
		"shop": "", "a": "", "0-9": "", strings.Repeat("x", 63): "",
		"": "1 to 63", "Shop": "1 to 63", "a/b": "1 to 63", "a~b": "1 to 63", strings.Repeat("x", 64): "1 to 63",
		"default": "reserved", "other": "reserved", "none": "reserved", "klatch": "reserved",
	} {
		err := CheckName(name)
		if (err == nil) != (reason == "") || err != nil &&
			(!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), reason)) {
			t.Errorf("CheckName(%.20q) = %v, want %q", name, err, reason)
		}
	}
}
