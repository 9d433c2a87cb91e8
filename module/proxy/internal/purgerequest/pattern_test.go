package purgerequest

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"klatch/internal/purge"
)

// The parser factors common prefixes and merges alternatives into classes, so similar tags are the hard case.
func TestTagPatternRecoversAnyList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		want := make([]string, 1+random.IntN(12))
		for i := range want {
			want[i] = "t"
			for range random.IntN(4) {
				want[i] += string("aAkK01._:-"[random.IntN(10)])
			}
		}
		for _, form := range [][2]string{{"%s", "((^|,)%s(,|$))"}, {"(^|,)(%s)(,|$)", "%s"}, {"%s", "%s"}} {
			for _, quote := range []func(string) string{regexp.QuoteMeta, strings.Clone} {
				var parts []string
				for _, tag := range want {
					parts = append(parts, fmt.Sprintf(form[1], quote(tag)))
				}
				pattern := fmt.Sprintf(form[0], strings.Join(parts, "|"))
				got, err := selectTagPattern(pattern)
				if err != nil || got.Prefix != "" || !slices.Equal(distinct(got.Tags), distinct(want)) {
					t.Fatalf("selectTagPattern(%q) = %+v, %v, want the tags %q", pattern, got, err, want)
				}
			}
		}
	}
}

func distinct(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// Whatever a pattern matches in Varnish must be purged, unless the pattern is refused.
func TestURLPatternCoversEveryMatch(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	pieces := []string{"^", "^/", "/", "a", "b", "$", ".*", ".+", `\?`, "?", "|", "(a|b/)", "[ab]", "+"}
	urls := []string{"/"}
	for i := 0; len(urls[i]) < 5; i++ {
		urls = append(urls, urls[i]+"a", urls[i]+"b", urls[i]+"/", urls[i]+"?a")
	}
	for range 3000 {
		pattern := pieces[random.IntN(3)]
		for range random.IntN(5) {
			pattern += pieces[random.IntN(len(pieces))]
		}
		selected, err := selectURLPattern(pattern)
		if err != nil {
			continue
		}
		matcher := regexp.MustCompile(pattern)
		for _, url := range urls {
			path, _, _ := strings.Cut(url, "?")
			if matcher.MatchString(url) && !slices.ContainsFunc(selected, func(s purge.Selector) bool {
				return slices.Contains(s.URLs, url) ||
					s.Prefix != "" && strings.HasPrefix(path+"/", strings.TrimRight(s.Prefix, "/")+"/")
			}) {
				t.Fatalf("selectURLPattern(%q) = %+v, which does not cover %s", pattern, selected, url)
			}
		}
	}
}
