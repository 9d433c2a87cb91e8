package server

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"klatch/internal/config"
	"klatch/internal/node"
)

func TestChangeFeedSendsPasswordOnlyToItsServer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "logins")
	for text, valid := range map[string]bool{
		"http://couch:5984/ ann:secret": true,
		"ann:secret":                    false,
		"http://couch:5984 ann":         false,
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg := config.Default()
		cfg.Changes.CredentialsFile = file
		err := node.Check(&cfg, node.ServersOf(New(Options{})))
		if (err == nil) != valid ||
			err != nil && (!errors.Is(err, config.ErrInvalid) || strings.Contains(err.Error(), "ann")) {
			t.Errorf("Check(%q) = %v, want valid = %t and no credentials in the error", text, err, valid)
		}
	}
	ann := url.User("ann")
	all := logins{{"http://couch:5984/shop/", ann}, {"http://couch/", ann}}
	for database, want := range map[string]bool{
		"http://couch:5984/shop": true, "http://couch:5984/shop2": false, "http://couch/a": true,
		"http://couch.example/a": false, "https://couch/a": false,
	} {
		if got := all.find(parseURL(t, database)) != nil; got != want {
			t.Errorf("%s has a user: %v, want %v", database, got, want)
		}
	}
}

func TestChangeFeedPurgesAffectedURLs(t *testing.T) {
	for name, c := range map[string]struct {
		paths []string
		want  []string
	}{
		"everything":       {nil, []string{""}},
		"paths":            {[]string{"/shop/a", "/list?of=a"}, []string{"prefix:/shop/a", "url:/list?of=a"}},
		"the front page":   {[]string{"/"}, []string{"url:/"}},
		"no host":          {[]string{"//:a"}, []string{"prefix://:a"}}, // from the template /$1/$2 if $1 is empty
		"all below a path": {[]string{"/shop/*"}, []string{"prefix:/shop"}},
	} {
		if got, err := scopesOf(c.paths); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: scopesOf = %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func parseURL(t *testing.T, text string) *url.URL {
	t.Helper()
	parsed, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}
