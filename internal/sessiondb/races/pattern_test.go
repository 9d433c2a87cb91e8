package races

import (
	"strings"
	"testing"
)

func TestPatternsMatchRoutesAsTheListShowsThem(t *testing.T) {
	texts := []string{"POST /poll/", "/rooms/:id/events", "/<lang>/export", "/ws/*/{session}/xhr"}
	patterns, err := ParsePatterns(texts)
	if err != nil || patterns.String() != strings.Join(texts, ",") {
		t.Fatalf("ParsePatterns() = %v, %v", patterns, err)
	}
	for request, want := range map[string]bool{
		"POST /poll": true, "POST /poll/7": true, "PUT /poll": false, "POST /polls": false, "POST /": false,
		"GET /rooms/tea/events": true, "POST /rooms/tea": false, "POST /de/export": true, "POST /ws/1/a/xhr": true,
		"POST /ws/1/a/xhr_send": false,
	} {
		if method, path, _ := strings.Cut(request, " "); patterns.Match(method, path) != want {
			t.Errorf("Match(%s) = %t", request, !want)
		}
	}
	for _, text := range []string{"", "poll", "post /poll", "/poll /events", "/poll?x", "/a;/b", "POST"} {
		if _, err := ParsePatterns([]string{text}); err == nil {
			t.Errorf("ParsePatterns(%q) has succeeded", text)
		}
	}
}
