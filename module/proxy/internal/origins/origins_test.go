package origins

import (
	"fmt"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for _, c := range []struct {
		texts []string
		want  string
		n     int
	}{
		{nil, "", 0},
		{[]string{" "}, "", 0},
		{[]string{"http://a"}, "http://a", 1},
		{[]string{"http://a:1, https://b", "unix:///run/c.sock"}, "http://a:1,https://b,unix:/run/c.sock", 3},
		{[]string{"http://a/app/", "http://[::1]:2/app"}, "http://a/app/,http://[::1]:2/app", 2},
		{[]string{",http://a/ http://b/;http://c/"}, "http://a/,http://b/,http://c/", 3},
		{[]string{"http://a/x,y"}, "http://a/x,y", 1}, // valid before the setting became a list
		{[]string{"http://a/x,y,http://b/x,y"}, "http://a/x,y,http://b/x,y", 2},
	} {
		l, err := Parse(c.texts...)
		if err != nil || l.String() != c.want || len(l.URLs()) != c.n || (l == nil) != (c.n == 0) {
			t.Errorf("Parse(%q) = %q with %d URLs, %v; want %q with %d", c.texts, l, len(l.URLs()), err, c.want, c.n)
		}
		if again, err := Parse(l.String()); err != nil || again.String() != c.want {
			t.Errorf("Parse(%q) = %q, %v; want the same text", l, again, err)
		}
	}
}

func TestParseRejects(t *testing.T) {
	var many []string
	for i := range Max + 1 {
		many = append(many, fmt.Sprint("http://a:", i+1))
	}
	for _, text := range []string{
		"a:3000", "http://", "ftp://a", "http://ann:secret@a", "http://a?secret", "http://a:65536", "http://a,b:3000",
		"http://a,", ",", "http://a,http://a", "http://a/x,http://b/y", "http://a/x,unix:/run/b.sock",
		"http://unix:/run/b.sock", "http://unix:/run/b.sock:/app/",
		"unix:b.sock", "unix://run/b.sock", "unix:/", strings.Join(many, ","),
	} {
		if l, err := Parse(text); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q) = %q, %v; want an error without the input", text, l, err)
		}
	}
}
