package rules

import (
	"math/rand/v2"
	"testing"
)

func TestHasCookieAgreesWithCondition(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(5, 6))}
	text := func() string { return g.word("a", "a", "A", "_", ".", " ", "=", "[", ",", ";", "%61") }
	for _, name := range []string{"a", "_a", "A", "a.a"} {
		l, matches := mustParse(t, "[{match: {cookie: "+name+"}, bypass: true}]"), 0
		r := request("GET /")
		for range 3000 {
			r.Header.Set("Cookie", text()+text()+"="+text()+text())
			want := l.Match(r).Bypass()
			if got := HasCookie(r.Header, name); got != want {
				t.Fatalf("HasCookie(%q, %q) = %t, want %t", r.Header, name, got, want)
			}
			if want {
				matches++
			}
		}
		if matches == 0 {
			t.Errorf("no request had the cookie %s", name)
		}
	}
}
