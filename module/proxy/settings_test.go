package proxy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"klatch/internal/config"
	"klatch/module/proxy/internal/rules"
)

func TestSettingsRejectInvalidValues(t *testing.T) {
	const proxy = "proxy.listen=127.0.0.1:0 origin.url=http://127.0.0.1:3000 "
	const feed = "changes.feed=http://127.0.0.1:5984/shop "
	for line, names := range map[string]string{ // expected in the error; empty if valid
		proxy + "proxy.listen=0.0.0.0:1":                      "--tls.cert",
		proxy + "proxy.listen=0.0.0.0:1 tls.cert=c tls.key=k": "",

		proxy + "trusted-proxies=10.0.0.0/8,::1": "",

		"proxy.listen=127.0.0.1:0 host=shop.example": "", // each tenant can set its own origin

		"proxy.listen=127.0.0.1:0":                          "--origin",
		"origin.url=http://127.0.0.1:3000":                  "--proxy",
		proxy + "origin.url=127.0.0.1:3000":                 "--origin",
		proxy + "origin.url=ftp://127.0.0.1":                "--origin",
		proxy + "origin.url=http://ann:hunter2@[::1]":       "--origin",
		proxy + "cache.max-bytes=1":                         "--cache.max-bytes",
		proxy + "cache.max-object-bytes=1024GiB":            "--cache.max-object-bytes",
		proxy + "trusted-proxies=haproxy":                   "--trusted-proxies",
		proxy + "purge-from=ci":                             "--purge-from",
		proxy + "http=127.0.0.1:1 proxy.listen=127.0.0.1:1": "--proxy",

		"cache.disk=/tmp": "--cache.disk does nothing without --proxy",

		"changes.match=a":                            "--changes.feed",
		feed:                                         "",
		"changes.feed=http://127.0.0.1:5984/":        "--changes.feed",
		"changes.feed=127.0.0.1:5984/shop":           "--changes.feed",
		"changes.feed=http://a:hunter2@[::1]/shop":   "--changes.credentials-file",
		feed + "changes.match=(":                     "--changes.match",
		feed + "changes.urls=shop":                   "--changes.urls",
		proxy + "memory=64MiB cache.max-bytes=33MiB": "half of --memory",
		"proxy.listen=127.0.0.1:8080 origin.url=http://localhost:8080":                     "--proxy of this node",
		"proxy.listen=0.0.0.0:8080 insecure=http origin.url=http://127.0.0.1:8080":         "--proxy of this node",
		"proxy.listen=127.0.0.1:8080 http=127.0.0.1:7070 origin.url=http://127.0.0.1:7070": "--http of this node",
		"proxy.listen=127.0.0.1:8080 app=127.0.0.1:3000 origin.url=http://127.0.0.1:3000":  "",
	} {
		given := map[string]string{}
		for setting := range strings.FieldsSeq(line) {
			key, text, _ := strings.Cut(setting, "=")
			given[key] = text
		}
		_, err := parse(given)
		if names == "" && err != nil ||
			names != "" && (!errors.Is(err, config.ErrInvalid) || !strings.Contains(err.Error(), names)) {
			t.Errorf("%s: %v, want a refusal that names %q", line, err, names)
		}
		if err != nil && (strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "\n")) {
			t.Errorf("%s: Parse() = %v, want one line without the password", line, err)
		}
	}
}

func TestCacheTakesAQuarterOfMemory(t *testing.T) {
	c, err := parse(texts{"memory": "512MiB"})
	if got := config.Of[settings](&c).Cache.MaxBytes; err != nil || got != 128<<20 {
		t.Errorf("cache.max-bytes = %d, %v, want 128MiB", got, err)
	}
}

func TestChangeFeedRejectsInvalidTenantSettings(t *testing.T) {
	node, err := parse(map[string]string{"changes.feed": "http://127.0.0.1:5984/shop", "changes.urls": "/$0"})
	if err != nil {
		t.Fatal(err)
	}
	const feed = "http://127.0.0.1:5984/books"
	for _, c := range []struct {
		settings map[string]string
		names    string // expected in the error; empty if valid
	}{
		{map[string]string{"changes.feed": feed, "changes.match": "([^:]*):.*", "changes.user": "$1"}, ""},
		{map[string]string{"changes.feed": "http://127.0.0.1:5984"}, "changes.feed"},
		{map[string]string{"changes.feed": feed, "changes.match": "("}, "changes.match"},
		{map[string]string{"changes.match": "a.*"}, "without changes.feed"}, // the node's feed is not inherited
		{map[string]string{
			"changes.feed": feed, "changes.credentials-file": "/etc/passwd",
		}, "changes.credentials-file"},
	} {
		if err := node.CheckTenant(c.settings, nil); c.names == "" && err != nil ||
			c.names != "" && (err == nil || !strings.Contains(err.Error(), c.names)) {
			t.Errorf("%v: %v, want a refusal that names %q", c.settings, err, c.names)
		}
	}
}

func TestOnlyRulesMayExceedTheSizeOfATenantSetting(t *testing.T) {
	c := config.Schema{new(settings)}.Default()
	path := "/" + strings.Repeat("x", 5<<10)
	if err := c.CheckTenant(texts{"origin.health": path}, nil); !strings.Contains(fmt.Sprint(err), "longer than") {
		t.Errorf("CheckTenant(a long path) = %v, want an error about its length", err)
	}
	if err := c.CheckTenant(texts{"rules": "[] #" + path}, nil); err != nil {
		t.Errorf("CheckTenant(long rules) = %v, want nil", err)
	}
	if err := c.CheckTenant(texts{"rules": "[] #" + strings.Repeat("x", rules.MaxBytes)}, nil); err == nil {
		t.Error("CheckTenant(rules over their limit) = nil, want an error")
	}
}

func TestTenantKeepsFeedOfNewerRelease(t *testing.T) {
	node, err := parse(texts{})
	if err != nil {
		t.Fatal(err)
	}
	before := texts{"changes.feed": "future://db/shop", "changes.urls": "/$0"}
	after := texts{"changes.feed": "future://db/shop", "changes.urls": "/$0", "session.idle": "7d"}
	if err := node.CheckTenant(after, before); err != nil {
		t.Errorf("CheckTenant() = %v, want nil", err)
	}
}
