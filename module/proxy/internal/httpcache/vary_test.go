package httpcache

import "testing"

func varying(t *testing.T, vary []string, request ...string) *Response {
	t.Helper()
	x := got(200, append(vary, "Cache-Control: max-age=60")...)
	x.Request = fields(request...)
	r := New(Options{}).Store(x).Response
	if r == nil {
		t.Fatalf("%q is not stored", vary)
	}
	return r
}

// See RFC 9111, section 4.1.
func TestVary(t *testing.T) {
	for _, test := range []struct {
		about    string
		vary     []string
		original []string
		next     []string
		matches  bool
	}{
		{"equal", []string{"Vary: Foo"}, []string{"Foo: 1"}, []string{"Foo: 1", "Bar: 2"}, true},
		{"different", []string{"Vary: Foo"}, []string{"Foo: 1"}, []string{"Foo: 2"}, false},
		{"missing in the first request", []string{"Vary: Foo"}, nil, []string{"Foo: 1"}, false},
		{"missing in the second request", []string{"Vary: Foo"}, []string{"Foo: 1"}, nil, false},
		{"missing in both requests", []string{"Vary: Foo"}, nil, nil, true},
		{"an empty field is not a missing field", []string{"Vary: Foo"}, []string{"Foo:"}, nil, false},
		{
			"two lines of Vary", []string{"Vary: Foo", "Vary: bar"}, []string{"Foo: 1", "Bar: 1"},
			[]string{"Foo: 1", "Bar: 2"}, false,
		},
		{"lines combined", []string{"Vary: Foo"}, []string{"Foo: 1, 2"}, []string{"Foo: 1", "Foo: 2"}, true},
		{"space", []string{"Vary: Foo"}, []string{"Foo: 1,2"}, []string{"Foo: 1 ,  2"}, true},
		{
			"the order matters in most fields", []string{"Vary: Foo"}, []string{"Foo: 1, 2"}, []string{"Foo: 2, 1"},
			false,
		},
		{"case matters in most fields", []string{"Vary: Foo"}, []string{"Foo: a"}, []string{"Foo: A"}, false},
		{
			"case and space do not matter in codings", []string{"Vary: accept-encoding"},
			[]string{"Accept-Encoding: gzip, br"}, []string{"Accept-Encoding: GZIP,br"}, true,
		},
		{
			"9110 12.5.4: the first of two languages is preferred", []string{"Vary: Accept-Language"},
			[]string{"Accept-Language: en, de"}, []string{"Accept-Language: de, en"}, false,
		},
		{
			"the first of two types is preferred", []string{"Vary: Accept"},
			[]string{"Accept: text/html, application/json"}, []string{"Accept: application/json, text/html"}, false,
		},
		{
			"only gzip matters in codings", []string{"Vary: Accept-Encoding"},
			[]string{"Accept-Encoding: gzip, br"}, []string{"Accept-Encoding: br, gzip"}, true,
		},
		{
			"the first of two equal weights is preferred", []string{"Vary: Accept-Language"},
			[]string{"Accept-Language: fr, en;q=0.5, de;q=0.5"}, []string{"Accept-Language: fr, de;q=0.5, en;q=0.5"},
			false,
		},
		{
			"an invalid weight does not order", []string{"Vary: Accept-Language"},
			[]string{"Accept-Language: en;q=1e-3, de"}, []string{"Accept-Language: de, en;q=1e-3"}, false,
		},
		{
			"9110 12.5.4: weights order the languages", []string{"Vary: Accept-Language"},
			[]string{"Accept-Language: de, en;q=0.5"}, []string{"Accept-Language: EN; q=0.5, de"}, true,
		},
		{
			"9110 12.5.4: weights matter", []string{"Vary: Accept-Language"}, []string{"Accept-Language: de, en;q=0.5"},
			[]string{"Accept-Language: de;q=0.5, en"}, false,
		},
	} {
		t.Run(test.about, func(t *testing.T) {
			stored := varying(t, test.vary, test.original...)
			if got := stored.Matches(fields(test.next...)); got != test.matches {
				t.Errorf("Vary %q, %q then %q: matches %t", test.vary, test.original, test.next, got)
			}
			if same := stored.Variant() == varying(t, test.vary, test.next...).Variant(); same != test.matches {
				t.Errorf("Vary %q, %q then %q: same variant %t", test.vary, test.original, test.next, same)
			}
		})
	}
}

func TestVaryStarNeverMatches(t *testing.T) {
	for _, vary := range [][]string{
		{"Vary: *"}, {"Vary: *, *"}, {"Vary: , *"}, {"Vary: Foo, *"}, {"Vary: *, Foo"}, {"Vary: Foo", "Vary: *"},
		{"Vary:", "Vary: *"}, {"Vary: x-forwarded-for"}, {"Vary: Foo, Forwarded"},
	} {
		header := fields(vary...)
		header.Set("Cache-Control", "max-age=60")
		r := New(Options{}).Restore(Head{Status: 200, Header: header, Requested: noon, Received: noon})
		if r.Matches(nil) || Select([]*Response{r}, nil) != nil {
			t.Errorf("%q matches", vary)
		}
		if r.KeepFor() != 0 {
			t.Errorf("%q: KeepFor is not 0", vary)
		}
	}
}

func TestVariantIgnoresVaryOrder(t *testing.T) {
	request := []string{"Foo: 1", "Bar: 2"}
	if varying(t, []string{"Vary: Foo, Bar"}, request...).Variant() !=
		varying(t, []string{"Vary: bar", "Vary: FOO,bar"}, request...).Variant() {
		t.Error("Variant depends on the order or case of Vary")
	}
	if v := varying(t, nil, request...).Variant(); v != "" {
		t.Errorf("a response that does not vary has variant %q", v)
	}
}

func TestSelectPrefersNewest(t *testing.T) {
	old := varying(t, []string{"Vary: Foo", "Date: {-20}"}, "Foo: 1")
	recent := varying(t, []string{"Date: {-10}"})
	other := varying(t, []string{"Vary: Foo", "Date: {+0}"}, "Foo: 2")
	if got := Select([]*Response{old, recent, other}, fields("Foo: 1")); got != recent {
		t.Errorf("Select = %+v, want the newest match", got)
	}
	if got := Select([]*Response{old, other}, fields("Foo: 3")); got != nil {
		t.Errorf("Select = %+v, want nil", got)
	}
}

func TestVaryPreservesSignificantText(t *testing.T) {
	for _, test := range []struct {
		name, a, b string
		same       bool
	}{
		{"Accept", `a/b;profile="X"`, `a/b;profile="x"`, false},
		{"Accept", `a/b;profile=X`, `a/b;profile=x`, false},
		{"Accept", `a/b;profile="x y"`, `a/b;profile="xy"`, false},
		{"Accept", `a/b;profile="x; Y"`, `a/b;profile="x;y"`, false},
		{"Accept", `a/b;profile="x, y"`, `a/b;profile="x,y"`, false},
		{"Accept", `A/B ; Profile="X"; Q=0.5`, `a/b;profile="X";q=0.5`, true},
		{"Accept", `a/b;charset=UTF-8`, `a/b;charset=utf-8`, true},
		{"Accept-Language", "e n", "en", false},
		{"Accept-Language", ";en", "en", false},
		{"Accept-Language", "\u212ao", "ko", false},
		{"Foo", `"a, b"`, `"a,b"`, false},
	} {
		r := varying(t, []string{"Vary: " + test.name}, test.name+": "+test.a)
		if same := r.Matches(fields(test.name + ": " + test.b)); same != test.same {
			t.Errorf("%s: %s matches %s = %t, want %t", test.name, test.a, test.b, same, test.same)
		}
	}
}
