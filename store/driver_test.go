package store_test

import (
	"errors"
	"strings"
	"testing"

	"klatch/store"
	_ "klatch/store/memory"
	_ "klatch/store/sqlite"
)

func TestParseNamesMissingDriverImport(t *testing.T) {
	for url, want := range map[string]string{
		"couchbases://app:hunter2@db1,db2/shop": `add import _ "klatch/store/couchbase"`,
		"cluster:data":                          `add import _ "klatch/store/embedded/client"`,
		"redis://:hunter2@db1":                  "use sqlite:PATH, or a URL of another driver (memory, sqlite)",
		"hunter2":                               "use sqlite:PATH, or a URL of another driver (memory, sqlite)",
		"sqlite:":                               "use sqlite:PATH",
		"memory:hunter2":                        "takes no name",
	} {
		_, err := store.Parse(url)
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Parse(%q) = %v, want ErrInvalid containing %q", url, err, want)
		}
		if shown := store.Redact(url); strings.Contains(shown, "hunter2") {
			t.Errorf("Redact(%q) = %q, want no password", url, shown)
		}
	}
}

func TestParseNamesWhatAShellWouldHaveReplaced(t *testing.T) {
	const quote, variable = "begins with a quote", "a variable that nothing has expanded"
	for url, want := range map[string]string{
		`"postgres://ann:hunter2@db/shop"`: quote,
		`'postgres://ann:hunter2@db/shop'`: quote,
		`“memory:”`:                        quote,
		"$DATABASE_URL":                    variable,
		"$(DATABASE_URL)":                  variable,
		"%DATABASE_URL%":                   variable,
		"${URL:-postgres://a:hunter2@db}":  variable,
	} {
		_, err := store.Parse(url)
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error()+store.Redact(url), "hunter2") {
			t.Errorf("Parse(%q) = %v, want ErrInvalid containing %q, and no password", url, err, want)
		}
	}
}
