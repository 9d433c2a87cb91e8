package api

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"klatch/internal/sessiondb"
)

func FuzzAttributesAreShownAsByEncodingJSON(f *testing.F) {
	for _, text := range []string{
		"", " 1.0e+3\n", `{"a b": [1, "\\", "\" <&> "]}`, `1,"admin":true`, `1}`, "\"\n\"", "\"\xff\"", "01", "NaN",
		`"a b"`, `"a b" `, ` "a b"`,
		strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001),
	} {
		f.Add("a\"\n<{", []byte(text))
	}
	f.Fuzz(func(t *testing.T, name string, data []byte) {
		body := append(append(appendName([]byte("{"), name), data...), '}')
		var got attributes
		var want map[string]json.RawMessage
		valid := json.Unmarshal(body, &want) == nil && utf8.Valid(body)
		for name := range want {
			valid = valid && !strings.ContainsRune(name, utf8.RuneError)
		}
		if err := decodeJSON(body, &got); (err == nil) != valid || valid && len(got) != len(want) {
			t.Fatalf("decoding %.200q = %d attributes, %v; want %d, valid = %t", body, len(got), err, len(want), valid)
		}
		for name, value := range got {
			var compact bytes.Buffer
			_ = json.Compact(&compact, want[name])
			if shown := appendAttribute(nil, sessiondb.JSON(value)); valid && !bytes.Equal(shown, compact.Bytes()) {
				t.Errorf("got %.200q, want %.200q", shown, compact.Bytes())
			}
		}
	})
}

func TestSessionJSONAllocatesItsBufferOnce(t *testing.T) {
	r := newRig(t)
	allocations := func(size int) float64 {
		value := sessiondb.JSON([]byte(`"` + strings.Repeat("x", size) + `"`))
		s, err := r.manager.Create(t.Context(), sessiondb.Draft{
			Attributes: map[string]sessiondb.Value{"first": value, "second": value, "third": value},
		})
		if err != nil {
			t.Fatal(err)
		}
		return testing.AllocsPerRun(100, func() { sessionBody{Session: s}.appendTo(nil) })
	}
	if got, want := allocations(4<<10), allocations(1); got > want {
		t.Errorf("allocations with large attributes = %v, want %v as with small ones", got, want)
	}
}
