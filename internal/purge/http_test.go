package purge

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestSelectorMatchesNamedResponses(t *testing.T) {
	long := "/" + strings.Repeat("long/", 60) // exceeds both maxSegments and MaxScopeBytes
	for _, c := range []struct {
		purge Selector
		hits  []string // URLs that the purge removes
		spare []string // URLs that stay in the cache
	}{
		{
			Selector{URLs: []string{"/a?b=1"}}, []string{"http://x/a?b=1", "https://y:1/%61?b=1"},
			[]string{"http://x/a", "http://x/a?b=2"},
		},
		{Selector{URLs: []string{"http://x"}}, []string{"http://x/"}, []string{"http://x/a"}},
		{
			Selector{Prefix: "/a/"}, []string{"http://x/a", "http://x/a/b?c", "http://x/a?b"},
			[]string{"http://x/ab", "http://x/"},
		},
		{Selector{Prefix: "/"}, []string{"http://x/", "http://x/a/b"}, nil},
		{Selector{Prefix: long}, []string{"http://x" + long, "http://x" + long + "a"}, []string{"http://x/long"}},
		{Selector{URLs: []string{long}}, []string{"http://x" + long}, []string{"http://x" + long + "a"}},
		{Selector{URLs: []string{"/a%2A"}}, []string{"http://x/a*"}, []string{"http://x/ab"}},
		{Selector{Tags: []string{"green red"}}, []string{"http://x/tagged"}, []string{"http://x/a"}},
		{Selector{Tags: []string{"red"}}, []string{"http://x/tagged"}, []string{"http://x/a"}},
	} {
		for _, isSoft := range []bool{false, true} {
			c.purge.Soft = isSoft
			raised, err := c.purge.Scopes()
			if err != nil {
				t.Fatal(err)
			}
			soft := ""
			if isSoft {
				soft = SoftPrefix
			}
			meets := func(text string) bool {
				target, err := url.Parse(text)
				if err != nil {
					t.Fatal(err)
				}
				var tags []string
				if target.Path == "/tagged" {
					tags = []string{"blue", "red"}
				}
				return slices.ContainsFunc(ScopesOf(soft, target, tags, nil), func(scope string) bool {
					if len(scope) > MaxScopeBytes {
						t.Errorf("scope %q is too long", scope)
					}
					return slices.Contains(raised, scope)
				})
			}
			for _, text := range c.hits {
				if !meets(text) {
					t.Errorf("%+v does not purge %s", c.purge, text)
				}
			}
			for _, text := range c.spare {
				if meets(text) {
					t.Errorf("%+v purges %s", c.purge, text)
				}
			}
		}
	}
}

func TestSelectorRejectsEmptyOrInvalidPurge(t *testing.T) {
	for _, purge := range []Selector{
		{}, {Soft: true}, {URLs: []string{""}}, {URLs: []string{"a"}}, {Prefix: "a"}, {URLs: []string{"http://[::1"}},
		{URLs: []string{"/.*"}}, {URLs: []string{"/a/*"}}, {URLs: []string{"/a?*"}}, {URLs: []string{`/a\.png`}},
		{Prefix: "/a/*"}, {Tags: []string{""}}, {Tags: []string{"a", " , "}}, {Tags: []string{"product-*"}},
	} {
		if scopes, err := purge.Scopes(); !errors.Is(err, ErrSelector) {
			t.Errorf("%+v.Scopes() = %v, %v, want ErrSelector", purge, scopes, err)
		}
	}
}

func FuzzScopes(f *testing.F) {
	f.Add("/a/b?c", "tag")
	f.Add("//", "#")
	f.Fuzz(func(t *testing.T, path, tag string) {
		target, err := url.Parse(path)
		if err != nil {
			return
		}
		for _, scope := range ScopesOf(SoftPrefix, target, []string{tag}, nil) {
			if len(scope) > MaxScopeBytes {
				t.Errorf("scope %q is too long", scope)
			}
		}
	})
}
