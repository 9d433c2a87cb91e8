package changefeed

import (
	"errors"
	"slices"
	"testing"
)

func TestMappingExpandsURLsAndUser(t *testing.T) {
	for name, c := range map[string]struct {
		match string
		urls  []string
		user  string
		id    string
		want  []string
		whose string
	}{
		"the whole id": {".*", []string{"/shop/$0"}, "", "a b/c", []string{"/shop/a%20b%2Fc"}, ""},
		"groups": {
			"(?P<user>.+):(?P<what>.+)", []string{"/$what/$user", "/users/${user}/*"}, "$user", "ann smith:cart",
			[]string{"/cart/ann%20smith", "/users/ann%20smith/*"}, "ann smith",
		},
		"a group without part": {"(a)?b", []string{"/x$1"}, "$1", "b", []string{"/x"}, ""},
		"a line break":         {".*", []string{"/shop/$0"}, "", "a\nb", []string{"/shop/a%0Ab"}, ""},
		"no match":             {"user:.*", []string{"/$0"}, "", "_design/views", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := NewMapping(c.match, c.urls, c.user)
			if err != nil {
				t.Fatal(err)
			}
			urls, whose, ok := m.Of(c.id)
			if !slices.Equal(urls, c.want) || whose != c.whose || ok != (c.want != nil) {
				t.Errorf("Of(%q) = %v, %q, %v, want %v, %q", c.id, urls, whose, ok, c.want, c.whose)
			}
		})
	}
}

func TestNewMappingRejectsInvalidInput(t *testing.T) {
	for name, c := range map[string]struct {
		match string
		urls  []string
	}{
		"no expression": {"(", []string{"/$0"}},
		"no URL":        {".*", nil},
		"no path":       {".*", []string{"shop/$0"}},
		"wildcard":      {".*", []string{"/shop/$0*"}},
		"too many":      {".*", slices.Repeat([]string{"/$0"}, maxURLs+1)},
	} {
		if _, err := NewMapping(c.match, c.urls, ""); !errors.Is(err, ErrMapping) {
			t.Errorf("%s: NewMapping error = %v, want ErrMapping", name, err)
		}
	}
}
