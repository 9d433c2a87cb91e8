package changefeed

import (
	"errors"
	"slices"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRowsOfTheFeed(t *testing.T) {
	for name, c := range map[string]struct {
		line string
		want row
		fail bool
	}{
		"PouchDB":           {recorded[2], row{Sequence: "3", ID: "ann:cart", Deleted: true}, false},
		"CouchDB 3":         {`{"seq":"3-g1AAAACLeJz","id":"x","changes":[{"rev":"1-a"}]}`, row{Sequence: "3-g1AAAACLeJz", ID: "x"}, false},
		"the end":           {`{"last_seq":"7-abc","pending":0}`, row{Last: "7-abc"}, false},
		"an error":          {`{"error":"not_found","reason":"missing"}`, row{}, true},
		"half of a line":    {recorded[0][:30], row{}, true},
		"nothing of a kind": {`[]`, row{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := parseRow([]byte(c.line)); got != c.want || (err != nil) != c.fail {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	}
}

func TestLinesWithoutAPlaceAreRefused(t *testing.T) {
	for _, line := range []string{`{"id":"a"}`, `{"seq":null,"id":"a"}`, `{"seq":1}`, `{"seq":1,"id":7}`, `null`, `<html>`} {
		if r, err := parseRow([]byte(line)); err == nil {
			t.Errorf("%s is %+v", line, r)
		}
	}
}

func FuzzParseRow(f *testing.F) {
	for _, line := range recorded {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		if r, err := parseRow(line); err == nil && r.Last == "" && (r.ID == "" || r.Sequence == "") {
			t.Errorf("%+v", r)
		}
	})
}

func TestDocumentsHaveURLsAndAUser(t *testing.T) {
	for name, c := range map[string]struct {
		match string
		urls  []string
		user  string
		id    string
		want  []string
		whose string
	}{
		"the whole id":         {".*", []string{"/shop/$0"}, "", "a b/c", []string{"/shop/a%20b%2Fc"}, ""},
		"groups":               {"(?P<user>.+):(?P<what>.+)", []string{"/$what/$user", "/users/${user}/*"}, "$user", "ann smith:cart", []string{"/cart/ann%20smith", "/users/ann%20smith/*"}, "ann smith"},
		"a group without part": {"(a)?b", []string{"/x$1"}, "$1", "b", []string{"/x"}, ""},
		"a line break":         {".*", []string{"/shop/$0"}, "", "a\nb", []string{"/shop/a%0Ab"}, ""},
		"nobody's concern":     {"user:.*", []string{"/$0"}, "", "_design/views", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := NewMapping(c.match, c.urls, c.user)
			if err != nil {
				t.Fatal(err)
			}
			urls, whose, ok := m.of(c.id)
			if !slices.Equal(urls, c.want) || whose != c.whose || ok != (c.want != nil) {
				t.Errorf("got %v, %q, %v", urls, whose, ok)
			}
		})
	}
}

func TestWrongMappingsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		match string
		urls  []string
	}{
		"no expression": {"(", []string{"/$0"}},
		"no URL":        {".*", nil},
		"no path":       {".*", []string{"shop/$0"}},
		"too many":      {".*", slices.Repeat([]string{"/$0"}, maxURLs+1)},
	} {
		if _, err := NewMapping(c.match, c.urls, ""); !errors.Is(err, ErrMapping) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAPositionBehindTheKnownOneShowsANewDatabase(t *testing.T) {
	for _, c := range []struct {
		is     sequence
		known  string
		behind bool
	}{
		{"3", "23", true},
		{"23", "3", false},
		{"3-g1AAAACTeJz", "23-g1AAAACbeJz", true}, // CouchDB 2 and later
		{"23-g1AAAACTeJz", "23-g1AAAACbeJz", false},
		{"0", "23-g1AAAACbeJz", true},
		{"opaque", "23", false},
	} {
		if got := c.is.behind(c.known); got != c.behind {
			t.Errorf("%s is behind %s: %v, want %v", c.is, c.known, got, c.behind)
		}
	}
}
