package rules

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

func mustParse(t testing.TB, text string) *List {
	t.Helper()
	l, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("Parse(%q): %v", text, err)
	}
	return l
}

// request returns a request for a line such as "GET /tea". Fields are given as "Name: value".
func request(line string, fields ...string) *http.Request {
	method, target, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, target, nil)
	r.Header = header(fields...)
	return r
}

func header(fields ...string) http.Header {
	h := http.Header{}
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ": ")
		h.Add(name, value)
	}
	return h
}

var invalidLists = map[string]string{
	`{ttl: 1h}`:                                           "give a list of rules",
	"- ttl: 1h\n---\n- ttl: 2h":                           "unexpected text",
	`[{match: {path: *.css}, ttl: 1h}]`:                   "needs quotes",
	`[{ttl: 1h}, {name: cart, bypas: true}]`:              "rule 2 (cart): bypas: unknown field; use bypass, ",
	`[{ttl: 1h, ttl: 2h}]`:                                "rule 1: ttl: given twice",
	`[{ttl: 60}]`:                                         "rule 1: ttl: use whole seconds",
	`[{ttl: 1500ms}]`:                                     "rule 1: ttl: use whole seconds",
	`[{max-ttl: 366d}]`:                                   "rule 1: max-ttl: use whole seconds",
	`[{bypass: maybe}]`:                                   "rule 1: bypass: use true or false",
	`[{match: {path: /a}}]`:                               "rule 1: add an action",
	`[{match: {}, bypass: true}]`:                         "rule 1: match: give one or more fields",
	`[{match: {path: []}, bypass: true}]`:                 "rule 1: match: path: give at least one value",
	`[{match: {path: }, bypass: true}]`:                   "rule 1: match: path: give a value",
	`[{match: {path: ^/a}, bypass: true}]`:                "regular expressions are not supported",
	`[{match: {path: "/a?b"}, bypass: true}]`:             "match parameters with query",
	`[{match: {path: /a/../b}, bypass: true}]`:            "dot segments",
	`[{match: {host: "a:80"}, bypass: true}]`:             "rule 1: match: host:",
	`[{match: {method: HEAD}, bypass: true}]`:             "use GET",
	`[{match: {cookie: "a, b"}, bypass: true}]`:           "rule 1: match: cookie:",
	`[{match: {cookie: !session a}, bypass: true}]`:       "use unless",
	`[{unless: {status: 20x}, bypass: true}]`:             "rule 1: unless: status:",
	`[{match: {type: html}, bypass: true}]`:               "rule 1: match: type:",
	`[{tags: &a [x]}, {tags: *a}]`:                        "rule 2: tags: YAML aliases",
	`[{tags: "a b"}]`:                                     "rule 1: tags:",
	`[{preset: drupal}]`:                                  "use one of nextjs, tracking, wordpress",
	`[{preset: tracking, ttl: 1h}]`:                       "a tenant of its own",
	`[{origin: "http://a:secret@b"}]`:                     "rule 1: origin: use URLs",
	`[{set-request-headers: {A: "b\r\nC: d"}}]`:           "set-request-headers: A: use only printable",
	`[{set-response-headers: {content-length: 1}}]`:       "the proxy manages this header",
	`[{match: {status: 200}, keep-cookies: []}]`:          "rule 1: keep-cookies: acts on the request",
	`[{match: {cookie: a}, ignore-query: b}]`:             "a purge has only the URL",
	`[{match: {cookie: a, method: POST}, purge-tags: b}]`: "any client can send",

	`[{remove-response-headers: vary}]`:                         "use the action vary",
	`[{set-response-headers: {Vary: Accept}}]`:                  "use the action vary",
	`[{remove-response-headers: X-Cache-Tags}]`:                 "use the action tags",
	`[{set-response-headers: {xkey: a}}]`:                       "use the action tags",
	`[{remove-response-headers: Cache-Groups}]`:                 "purges depend",
	`[{remove-response-headers: Age}]`:                          "use the action ttl",
	`[{set-response-headers: {CDN-Cache-Control: public}}]`:     "set Klatch-Cache-Control",
	`[{remove-response-headers: Klatch-Cache-Control}]`:         "set Klatch-Cache-Control",
	`[{set-response-headers: {Klatch-Override: ttl=1}}]`:        "the proxy manages this header",
	`[{set-response-headers: {ETag: a}}]`:                       "can only be removed",
	`[{set-response-headers: {Set-Cookie: a=b}}]`:               "can only be removed",
	`[{bypass: true}, {match: {type: image/*}, bypass: false}]`: "rule 2: bypass: false",
}

func TestParseNamesRuleAndField(t *testing.T) {
	for text, want := range invalidLists {
		_, err := Parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q) = %v, want an error with %q", text, err, want)
		}
	}
}

func TestParseBoundsCountAndSize(t *testing.T) {
	if l := mustParse(t, strings.Repeat("- ttl: 1h\n", MaxRules)); len(l.rules) != MaxRules {
		t.Errorf("got %d rules, want %d", len(l.rules), MaxRules)
	}
	for name, text := range map[string]string{
		"rules":          strings.Repeat("- ttl: 1h\n", MaxRules+1),
		"presets":        strings.Repeat("- preset: tracking\n", MaxRules/2+1),
		"text":           "- ttl: 1h\n#" + strings.Repeat("x", MaxBytes),
		"canonical text": strings.Repeat("- tags: [a"+strings.Repeat(",a", maxValues-1)+"]\n", 200),
		"values":         "- tags: [a" + strings.Repeat(",a", maxValues) + "]",
		"value":          "- ignore-query: " + strings.Repeat("a", maxValueBytes+1),
	} {
		if _, err := Parse([]byte(text)); err == nil {
			t.Errorf("%s over the limit: got no error", name)
		}
	}
}

func TestListStringIsCanonical(t *testing.T) {
	for _, empty := range []string{"", "# nothing", "[]", "null"} {
		if l := mustParse(t, empty); l != nil || l.String() != "[]" {
			t.Errorf("Parse(%q) = %v, want nil", empty, l)
		}
	}
	got := mustParse(t, "- preset: tracking\n- {keep-query: [], ttl: 7d, match: {method: get, path: /a}}").String()
	want := `[{"preset":"tracking"},{"match":{"path":["/a"],"method":["GET"]},"keep-query":[],"ttl":"7d"}]`
	if got != want {
		t.Errorf("String() = %s, want %s", got, want)
	}
}

func TestReferenceExamplesParse(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/modules/http-cache.md")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile("(?s)```yaml\nrules:\n(.*?)```").FindAllSubmatch(page, -1)
	if len(examples) == 0 {
		t.Fatal("found no examples")
	}
	for _, example := range examples {
		mustParse(t, string(example[1]))
	}
}

// FuzzParse checks that the canonical form of every accepted list parses to itself, and that the list can be applied.
func FuzzParse(f *testing.F) {
	for text := range invalidLists {
		f.Add(text)
	}
	for _, name := range Presets() {
		text, _ := presets.ReadFile("presets/" + name + ".yaml")
		f.Add(string(text))
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := Parse([]byte(text))
		if err != nil {
			return
		}
		again := mustParse(t, l.String())
		if again.String() != l.String() || l != nil && len(again.rules) != len(l.rules) {
			t.Fatalf("%s parsed to %s", l, again)
		}
		r := request("GET /a//b.css?c=1&d", "Cookie: e=1; f", "X_A: b")
		e := l.Match(r)
		e.Filter(r, true)
		e.AppendKey(nil, r.Header)
		e.Forward(r)
		e.Respond(http.StatusOK, header("Content-Type: text/html"))
	})
}
