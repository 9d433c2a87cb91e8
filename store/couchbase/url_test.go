package couchbase

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"klatch/store"
)

func TestParseURL(t *testing.T) {
	for text, want := range map[string]Options{
		"couchbase://h/b":                         {Hosts: []string{"h"}, Bucket: "b"},
		"couchbase://h/b/":                        {Hosts: []string{"h"}, Bucket: "b"},
		"couchbases://h1,h2:11999/b":              {Hosts: []string{"h1", "h2:11999"}, Bucket: "b", TLS: true},
		"couchbase://h1, h2;h3,/b":                {Hosts: []string{"h1", "h2", "h3"}, Bucket: "b"},
		"couchbase://127.0.0.1:11210/default":     {Hosts: []string{"127.0.0.1:11210"}, Bucket: "default"},
		"couchbase://[::1]:11210,[fe80::1]/b%2Ec": {Hosts: []string{"[::1]:11210", "[fe80::1]"}, Bucket: "b.c"},
		"couchbase://h/b?scope=s&collection=c&durability=fast&kv-timeout=250ms": {
			Hosts: []string{"h"}, Bucket: "b", Scope: "s", Collection: "c",
			Durability: Fast, KVTimeout: 250 * time.Millisecond,
		},
		"couchbases://h/b?ca-file=/etc/ca.pem&network=external&durable-timeout=3s" +
			"&connect-timeout=4s&start-wait=1s": {
			Hosts: []string{"h"}, Bucket: "b", TLS: true, CAFile: "/etc/ca.pem", Network: "external",
			DurableTimeout: 3 * time.Second, ConnectTimeout: 4 * time.Second, StartWait: time.Second,
		},
	} {
		got, err := ParseURL(text)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("ParseURL(%q) = %+v, %v, want %+v", text, got, err, want)
			continue
		}
		got.User, got.Password, got.CAFile = "u", store.FixedPassword("p"), ""
		if _, err := got.withDefaults(); err != nil {
			t.Errorf("withDefaults for %s: %v", text, err)
		}
	}
}

func TestParseURLRejectsInvalid(t *testing.T) {
	for text, why := range map[string]string{
		"memory:":                               "couchbase://HOST/BUCKET",
		"couchbase:h/b":                         "couchbase://HOST/BUCKET",
		"couchbase://":                          "couchbase://HOST/BUCKET",
		"couchbase://h":                         "no bucket",
		"couchbase://h?scope=s":                 "no bucket",
		"couchbase://h/b?kv-timeot=1s":          `unknown parameter "kv-timeot"`,
		"couchbase://h/b?kv-timeout=soon":       "kv-timeout=soon",
		"couchbase://h/b?kv-timeout=-1s":        "kv-timeout=-1s",
		"couchbase://h/b?scope=a&scope=b":       `"scope" needs one value`,
		"couchbase://h/b?scope=":                `"scope" needs one value`,
		"couchbase://h/b?a;b":                   "invalid query string",
		"couchbase://h/b?durability=some":       `durability "some"`,
		"couchbase://h/b?durable-timeout=1s":    "durable-timeout",
		"couchbase://h/b?scope=_system":         `scope "_system"`,
		"couchbase://h/b?collection=a.b":        `collection "a.b"`,
		"couchbase://h/b?network=lan":           `network "lan"`,
		"couchbase://h/b?ca-file=/etc/ca.pem":   "couchbases://",
		"couchbase://h:0/b":                     "port",
		"couchbase://h:x/b":                     "port",
		"couchbase://h:8091/b":                  "web console",
		"couchbase://::1/b":                     "",
		"couchbase:///b":                        "no host",
		"couchbase://h/b/c":                     "bucket",
		"couchbase://u:secret@h/b":              "KLATCH_STORE_PASSWORD",
		"couchbase://u:sec?ret@h/b":             "KLATCH_STORE_PASSWORD",
		"couchbase://u:sec/ret@h/b":             "KLATCH_STORE_PASSWORD",
		"couchbase://h/b?password=secret":       "KLATCH_STORE_PASSWORD",
		"couchbase://h/b?user=u&scope=secret@x": "KLATCH_STORE_PASSWORD",
	} {
		o, err := ParseURL(text)
		if err == nil {
			o.User, o.Password = "u", store.FixedPassword("p")
			_, err = o.withDefaults()
		}
		if text == "couchbase://::1/b" {
			if err != nil {
				t.Errorf("%s: error = %v, want nil", text, err)
			}
			continue
		}
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: error = %v, want ErrInvalid containing %q", text, err, why)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: error leaks the password: %v", text, err)
		}
	}
}

func TestOptionsRequireCredentials(t *testing.T) {
	for _, o := range []Options{{User: "u"}, {Password: store.FixedPassword("p")}} {
		o.Hosts, o.Bucket = []string{"h"}, "b"
		_, err := o.withDefaults()
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), "KLATCH_STORE_USER") {
			t.Errorf("withDefaults() = %v, want ErrInvalid naming KLATCH_STORE_USER", err)
		}
	}
}

func TestOptionsFormatOmitsPassword(t *testing.T) {
	const url = "couchbases://h1,h2:1/b?scope=s&collection=c&durability=fast"
	o, err := ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	o.User, o.Password = "u", store.FixedPassword("hunter2")
	for _, format := range []string{"%v", "%+v", "%s", "%#v", "%q"} {
		shown := fmt.Sprintf(format, o)
		if strings.Contains(shown, "hunter2") || !strings.Contains(shown, url) {
			t.Errorf("Sprintf(%q) = %s, want the URL without the password", format, shown)
		}
	}
}

func TestOpenRejectsInvalidCAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ca.pem")
	o := Options{
		Hosts: []string{"h"}, Bucket: "b", User: "u", Password: store.FixedPassword("p"), TLS: true, CAFile: path,
	}
	if _, err := Open(t.Context(), o); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Open with a missing CA file = %v, want ErrNotExist", err)
	}
	if err := os.WriteFile(path, []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("Open with an invalid CA file = %v, want an error naming it", err)
	}
}
