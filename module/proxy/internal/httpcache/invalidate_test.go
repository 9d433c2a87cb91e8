package httpcache

import (
	"net/url"
	"slices"
	"testing"
)

func TestInvalidate(t *testing.T) {
	const target = "http://a.example/x/y?q"
	for _, test := range []struct {
		section string
		method  string
		status  int
		header  []string
		keys    []string
	}{
		{"9111 4.4: a write", "POST", 201, nil, []string{target}},
		{"9111 4.4: a redirection after one", "PUT", 303, nil, []string{target}},
		{"9111 4.4: an unknown method", "M-SEARCH", 200, nil, []string{target}},
		{"9111 4.4: a safe method", "GET", 200, []string{"Location: /z"}, nil},
		{"9111 4.4: an error", "DELETE", 500, []string{"Location: /z"}, nil},
		{"9111 4.4: an error", "DELETE", 404, nil, nil},
		{
			"9111 4.4: what else it names", "POST", 200, []string{"Location: /z", "Content-Location: w?q=1"},
			[]string{target, "http://a.example/z", "http://a.example/x/w?q=1"},
		},
		{
			"9111 4.4: in full", "POST", 200, []string{"Location: HTTP://A.example:80/z#part"},
			[]string{target, "http://a.example/z"},
		},
		{
			"9111 4.4: of another origin", "POST", 200,
			[]string{"Location: http://b.example/z", "Content-Location: https://a.example/z"}, []string{target},
		},
		{"9111 4.4: of another port", "POST", 200, []string{"Location: http://a.example:81/z"}, []string{target}},
		{"9111 4.4: itself", "POST", 200, []string{"Content-Location: ?q"}, []string{target}},
		{"9111 4.4: nonsense", "POST", 200, []string{"Location: ://"}, []string{target}},
	} {
		t.Run(test.section, func(t *testing.T) {
			found := Invalidate(test.method, "http", "a.example", &url.URL{Path: "/x/y", RawQuery: "q"}, test.status,
				fields(test.header...))
			if !slices.Equal(found.Keys, test.keys) {
				t.Errorf("Keys = %q, want %q", found.Keys, test.keys)
			}
		})
	}
}

// See RFC 9875, section 3.
func TestInvalidateGroups(t *testing.T) {
	for _, test := range []struct {
		method string
		lines  []string
		want   []string
	}{
		{
			"POST", []string{`Cache-Group-Invalidation: "one";x=1, "two"`, `Cache-Group-Invalidation: "three"`},
			[]string{"one", "two", "three"},
		},
		{"GET", []string{`Cache-Group-Invalidation: "one"`}, nil},
		{"POST", []string{`Cache-Group-Invalidation: one`}, nil},
		{"POST", []string{`Cache-Group-Invalidation: "one", ("two")`}, nil},
		{"POST", []string{`Cache-Group-Invalidation: "one`}, nil},
	} {
		found := Invalidate(test.method, "http", "a.example", &url.URL{Path: "/"}, 200, fields(test.lines...))
		if !slices.Equal(found.Groups, test.want) {
			t.Errorf("%s %q: %q, want %q", test.method, test.lines, found.Groups, test.want)
		}
	}
}

// Key applies only the normalizations allowed by RFC 9110, section 4.2.3.
func TestKey(t *testing.T) {
	for _, test := range []struct{ scheme, host, target, want string }{
		{"http", "A.Example:80", "/", "http://a.example/"},
		{"HTTPS", "a.example:443", "/", "https://a.example/"},
		{"https", "a.example:80", "/", "https://a.example:80/"},
		{"http", "[::1]:80", "/", "http://[::1]/"},
		{"http", "a.example", "", "http://a.example/"},
		{"http", "a.example", "/%7Ea/%2f/B//../c", "http://a.example/%7Ea/%2f/B//../c"},
		{"http", "a.example", "/?", "http://a.example/?"},
		{"http", "a.example", "/?b=2&a=%31#x", "http://a.example/?b=2&a=%31"},
	} {
		target, err := url.Parse(test.target)
		if err != nil {
			t.Fatal(err)
		}
		key := Key(test.scheme, test.host, target)
		if key != test.want {
			t.Errorf("%+v: Key = %s", test, key)
		}
		if origin := originOf(key); key[:len(origin)] != origin || key[len(origin)] != '/' {
			t.Errorf("originOf(%s) = %s, want the part before the path", key, origin)
		}
	}
}
