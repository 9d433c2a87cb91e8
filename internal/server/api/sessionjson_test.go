package api

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"klatch/internal/session"
)

func FuzzAttributesAreShownAsByEncodingJSON(f *testing.F) {
	for _, text := range []string{
		"", " 1.0e+3\n", `{"a b": [1, "\\", "\" <&> "]}`, `1,"admin":true`, `1}`, "\"\n\"", "\"\xff\"", "01", "NaN",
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

		text := append(appendAttribute(appendName([]byte("{"), name), session.JSON(data)), '}')

		var got map[string]json.RawMessage
		err := json.Unmarshal(text, &got)
		if err != nil || len(got) != 1 || !bytes.Equal(got[string([]rune(name))], want.Bytes()) {
			t.Errorf("got %.200q (%v), want the value %.200q", text, err, want.Bytes())
		}
	})
}
