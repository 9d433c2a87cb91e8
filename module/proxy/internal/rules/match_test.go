package rules

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// model evaluates rules one by one with regular expressions. It handles only ordinary spellings.
type model map[string]*regexp.Regexp

func (m model) glob(pattern, s string) bool {
	if m[pattern] == nil {
		m[pattern] = regexp.MustCompile("(?i)^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
	}
	return m[pattern].MatchString(s)
}

// conditions returns the result of each condition that c has.
func (m model) conditions(c conditions, r *http.Request, status int, response http.Header) (results []bool) {
	add := func(patterns []string, matches func(string) bool) {
		if patterns != nil {
			results = append(results, slices.ContainsFunc(patterns, matches))
		}
	}
	one := func(s string) func(string) bool { return func(p string) bool { return m.glob(p, s) } }
	pairs := func(all map[string][]string) func(string) bool {
		return func(p string) bool {
			wantName, wantValue, hasValue := strings.Cut(p, "=")
			for name, values := range all {
				matches := func(value string) bool { return !hasValue || m.glob(wantValue, value) }
				if m.glob(wantName, name) && slices.ContainsFunc(values, matches) {
					return true
				}
			}
			return false
		}
	}
	cookies := map[string][]string{}
	for _, cookie := range r.Cookies() {
		cookies[cookie.Name] = append(cookies[cookie.Name], cookie.Value)
	}
	add(c.Host, one(r.Host))
	add(c.Path, func(p string) bool {
		return m.glob(p, r.URL.Path) || m.glob(strings.TrimSuffix(p, "/*"), r.URL.Path)
	})
	add(c.Method, one(strings.Replace(r.Method, "HEAD", "GET", 1)))
	add(c.Query, pairs(r.URL.Query()))
	add(c.Cookie, pairs(cookies))
	add(c.Header, pairs(r.Header))
	add(c.Status, func(p string) bool { return m.glob(strings.Replace(p, "xx", "*", 1), strconv.Itoa(status)) })
	add(c.Type, one(response.Get("Content-Type")))
	add(c.ResponseHeader, pairs(response))
	return results
}

// generator makes rules and requests from a small alphabet, so that many patterns match.
type generator struct{ *rand.Rand }

func (g generator) pick(values ...string) string { return values[g.IntN(len(values))] }

func (g generator) word(letters ...string) (word string) {
	for range 1 + g.IntN(3) {
		word += g.pick(letters...)
	}
	return word
}

func (g generator) name() string    { return g.word("a", "b", "A") }
func (g generator) pattern() string { return g.word("a", "b", "B", "*") }
func (g generator) pair() string    { return g.pattern() + g.pick("", "="+g.pattern()) }

// long makes some paths deeper than the index.
var long = "/" + strings.Repeat("x", maxDepth)

func (g generator) conditions(count int) (c conditions) {
	for range count {
		switch g.IntN(10) {
		case 0:
			c.Host = append(c.Host, g.pattern())
		case 1, 2:
			c.Path = append(c.Path, g.pick("/", "*", long+"/")+g.pattern()+g.pick("", "/*", "/"+g.pattern()))
		case 3:
			c.Method = append(c.Method, g.pick("GET", "POST", "PUT"))
		case 4:
			c.Query = append(c.Query, g.pair())
		case 5:
			c.Cookie = append(c.Cookie, g.pair())
		case 6:
			c.Header = append(c.Header, "a"+g.pair())
		case 7:
			c.Status = append(c.Status, g.pick("200", "2xx", "404"))
		case 8:
			c.Type = append(c.Type, g.pattern()+"/*")
		case 9:
			c.ResponseHeader = append(c.ResponseHeader, g.pair())
		}
	}
	return c
}

func TestMatchAgreesWithModel(t *testing.T) {
	g, m := generator{rand.New(rand.NewPCG(1, 2))}, model{}
	var matches, total int
	for _, size := range []int{1, 3, 10, 10, 30, 70, MaxRules} {
		written := make([]*rule, size)
		for i := range written {
			written[i] = &rule{Match: g.conditions(g.IntN(4)), Unless: g.conditions(g.IntN(3))}
			written[i].TTL = &duration{text: fmt.Sprint(i, "s")}
		}
		l := mustParse(t, encode(written))
		for range 100 {
			r := request(fmt.Sprintf("%s http://%s%s/%s%s?%s=%s&%s", g.pick("GET", "HEAD", "POST"), g.name(),
				g.pick("", "", long), g.name(), g.pick("", "/"+g.name()), g.name(), g.name(), g.name()),
				fmt.Sprintf("Cookie: %s=%s; %s=", g.name(), g.name(), g.name()), "A"+g.name()+": "+g.name())
			status := []int{200, 201, 404}[g.IntN(3)]
			response := header("Content-Type: "+g.name()+"/x", g.name()+": "+g.name())
			var want []string
			wantActions := "{}"
			for i, one := range written {
				if !slices.Contains(m.conditions(one.Match, r, status, response), false) &&
					!slices.Contains(m.conditions(one.Unless, r, status, response), true) {
					want, wantActions = append(want, fmt.Sprint("rule ", i+1)), encode(one.actions)
				}
			}
			got, gotActions := applied(l.Match(r), status, response)
			if !slices.Equal(got, want) || gotActions != wantActions {
				t.Fatalf("%s %s %v, %d %v: got %v %s, want %v %s\nrules: %s",
					r.Method, r.URL, r.Header, status, response, got, gotActions, want, wantActions, l)
			}
			matches, total = matches+len(want), total+size
		}
	}
	if matches < total/10 || matches > total*9/10 {
		t.Errorf("%d of %d rules matched, which tests too little", matches, total)
	}
}

func TestMatchCannotBeEvadedBySpelling(t *testing.T) {
	l := mustParse(t, `
- {match: {path: [/cart/*, /caf%C3%A9]}, bypass: true}
- {match: {host: admin.example}, bypass: true}
- {match: {query: no_cache=yes}, bypass: true}
- {match: {cookie: logged_in*}, bypass: true}
- {match: {header: X-Preview}, bypass: true}
- {match: {path: /public/*}, bypass: false}`)
	for want, requests := range map[bool][][]string{
		true: {
			{"/cart"}, {"/cart/"}, {"/CART/1"}, {"/%63art"}, {"//cart"}, {"/cart//1"}, {"/./cart"}, {"/a/../cart"},
			{"/../cart"}, {"/a/%2e%2E/cart"}, {"/a%2F..%2fcart"}, {"/cart%2F1"}, {"/cart;id=1"}, {"/a/..;/cart"},
			{`/a\..\cart`}, {"/CAF%C3%89/"}, {"/public/../cart"},
			// A server that does not normalize serves the cart.
			{"/cart/../public/a"}, {"/cart/..%2Fpublic/a"}, {"/public%2Fa"},
			{"http://ADMIN.example.:8080/"}, {"/?a&no%5Fcache=%79es"}, {"/?no.cache=YES"}, {"/?+no+cache=yes"},
			{"/", "Cookie: a=1", "Cookie: b=2;logged.in_7=x"}, {"/", "Cookie: %6Cogged_in"}, {"/", "X_preview: 1"},
		},
		false: {
			{"/"}, {"/carts"}, {"/a/cart"}, {"/a//b"}, {"/a%2Fb"}, {"/?no_cache=no"}, {"/?x=no_cache=yes"},
			{"/", "Cookie: a=logged_in"}, {"/public/a", "Cookie: logged_in=1"},
		},
	} {
		for _, r := range requests {
			if got := l.Match(request("GET "+r[0], r[1:]...)).Bypass(); got != want {
				t.Errorf("%q: Bypass() = %t, want %t", r, got, want)
			}
		}
	}
}

func TestFilterAgreesWithModel(t *testing.T) {
	g, m := generator{rand.New(rand.NewPCG(3, 4))}, model{}
	for range 300 {
		ignore, keep := g.pattern(), []string{g.pattern(), g.pattern()}
		l := mustParse(t, fmt.Sprintf(`
- {ignore-query: %q, ignore-cookies: %[1]q, keep-query: %[2]q, keep-cookies: %[2]q}
- {keep-query: %[3]q, keep-cookies: %[3]q}
- {match: {path: /other}, keep-query: "*", ignore-cookies: "*"}`, ignore, keep[0], keep[1]))
		var all, want []string
		for i := range 6 {
			name := g.name()
			all = append(all, fmt.Sprint(name, "=", i))
			if !m.glob(ignore, name) && (m.glob(keep[0], name) || m.glob(keep[1], name)) {
				want = append(want, all[i])
			}
		}
		r := request("GET /?"+strings.Join(all, "&"),
			"Cookie: "+strings.Join(all[:4], "; "), "Cookie: "+strings.Join(all[4:], "; "))
		l.Match(r).Filter(r, true)
		cookies := strings.Join(r.Header["Cookie"], "; ")
		if r.URL.RawQuery != strings.Join(want, "&") || cookies != strings.Join(want, "; ") {
			t.Fatalf("%s left %q and %q of %q, want %q", l, r.URL.RawQuery, cookies, all, want)
		}
	}
}

// applied returns the labels and the combined actions of the rules that apply to a response.
func applied(e *Effect, status int, response http.Header) (labels []string, combined string) {
	if e == nil {
		return nil, "{}"
	}
	matched := e.matchResponse(status, response)
	for i, r := range e.list.rules {
		if matched.has(i) {
			labels = append(labels, r.label)
		}
	}
	return labels, encode(e.list.combine(&matched))
}

func TestEffectCombinesRulesInOrder(t *testing.T) {
	e := mustParse(t, `
- {ttl: 1m, tags: a, set-request-headers: {A: "1", B: "1"}}
- {name: images, match: {type: image/*}, ttl: 1d}
- {match: {path: /other}, bypass: true}
- {name: last, max-ttl: 1h, tags: b, remove-request-headers: a}`).Match(request("GET /"))
	const format = `{"set-request-headers":{"B":"1"},"remove-request-headers":["A"],"ttl":"%s",` +
		`"max-ttl":"1h","tags":["a","b"]}`
	if got, want := encode(e.actions), fmt.Sprintf(format, "1m"); got != want {
		t.Errorf("actions on the request = %s, want %s", got, want)
	}
	_, got := applied(e, http.StatusOK, header("Content-Type: image/png; a=b"))
	if want := fmt.Sprintf(format, "1d"); got != want {
		t.Errorf("actions on an image = %s, want %s", got, want)
	}
}
