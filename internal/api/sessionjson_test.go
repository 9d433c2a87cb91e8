package api

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"klatch/internal/sessiondb"
)

func FuzzAttributesAreShownAsByEncodingJSON(f *testing.F) {
	for _, text := range []string{
		"", " 1.0e+3\n", `{"a b": [1, "\\", "\" <&> "]}`, `1,"admin":true`, `1}`, "\"\n\"", "\"\xff\"", "01", "NaN",
		`"a b"`, `"a b" `, ` "a b"`,
		strings.Repeat("[", maxJSONDepth+1) + strings.Repeat("]", maxJSONDepth+1),
	} {
		f.Add("a\"\n<{", []byte(text))
	}
	f.Fuzz(func(t *testing.T, name string, data []byte) {
		var want bytes.Buffer
		if json.Compact(&want, data) != nil {
			encoded, _ := json.Marshal(map[string][]byte{"$base64": append([]byte{}, data...)}) // never fails
			want.Write(encoded)
		}

		text := append(appendAttribute(appendName([]byte("{"), name), sessiondb.JSON(data)), '}')

		var got map[string]json.RawMessage
		err := json.Unmarshal(text, &got)
		if err != nil || len(got) != 1 || !bytes.Equal(got[string([]rune(name))], want.Bytes()) {
			t.Errorf("got %.200q (%v), want the value %.200q", text, err, want.Bytes())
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
		return testing.AllocsPerRun(100, func() { sessionBody{Session: s}.encode() })
	}
	if got, want := allocations(4<<10), allocations(1); got > want {
		t.Errorf("allocations with large attributes = %v, want %v as with small ones", got, want)
	}
}
