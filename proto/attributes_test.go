package proto

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Each word of the script is a step: name=data sets an attribute, and a bare name removes it.
func FuzzAttributesBehaveAsAMap(f *testing.F) {
	f.Add("b=2 a=1 c=3 b=22 a c b")
	f.Add("= a= ab=x a=bx  z")
	f.Fuzz(func(t *testing.T, script string) {
		same := func(a, b Attribute) bool { return a.Kind == b.Kind && bytes.Equal(a.Data, b.Data) }
		got, want := Attributes{}, map[string]Attribute{}
		for i, step := range strings.Split(script, " ") {
			name, data, set := strings.Cut(step, "=")
			if set {
				want[name] = Attribute{ContentKind(i), []byte(data)}
				got = got.With(map[string]Attribute{name: want[name]}, nil)
			} else {
				delete(want, name)
				got = got.With(nil, map[string]bool{name: true})
			}
			if value, ok := got.Get(name); ok != set || !same(value, want[name]) {
				t.Fatalf("Get() after %q = %v, %v, want %v, %v", step, value, ok, want[name], set)
			}
			var names []string
			for name := range got.All() {
				names = append(names, name)
			}
			if got.Len() != len(want) || !slices.IsSorted(names) ||
				!maps.EqualFunc(maps.Collect(got.All()), want, same) {
				t.Fatalf("after %q: %v, want %v", step, maps.Collect(got.All()), want)
			}
			if decoded, err := DecodeSession((&Session{Attributes: got}).Encode()); err != nil ||
				!decoded.Attributes.Equal(got) {
				t.Fatalf("after %q: decoded %v, %v", step, decoded, err)
			}
		}
	})
}
