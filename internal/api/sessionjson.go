package api

import (
	"encoding/base64"
	"encoding/json"
	"time"

	"github.com/tidwall/gjson"
	"github.com/tidwall/pretty"

	"klatch/internal/sessiondb"
	"klatch/proto"
)

// sessionJSON encodes a session for a response, omitting the secret if it is empty.
//
// It is hand-written because most API responses are sessions, and encoding/json would account for a seventh of the
// request time, mostly in validating the attributes.
func sessionJSON(s *sessiondb.Session, secret sessiondb.Secret) []byte {
	attributes := s.Attributes()
	text := append(make([]byte, 0, attributes.Size()+320), '{') // usually enough for the other fields
	field := func(name, value string) { text = gjson.AppendJSONString(appendName(text, name), value) }
	date := func(name string, t time.Time) {
		text = append(t.UTC().AppendFormat(append(appendName(text, name), '"'), time.RFC3339Nano), '"')
	}
	field("id", s.ID())
	field("version", s.Version().String())
	date("created", s.Created())
	date("lastAccess", s.LastAccess())
	field("idle", duration(s.Idle()).String())
	field("absolute", duration(s.Absolute()).String())
	field("user", s.User())
	field("route", s.Route())
	text = append(appendName(text, "attributes"), '{')
	for name, v := range attributes.All() {
		text = appendAttribute(appendName(text, name), v)
	}
	text = append(text, '}')
	if secret != "" {
		field("secret", string(secret))
	}
	return append(text, '}')
}

// appendName starts the next member of the unterminated object in text.
func appendName(text []byte, name string) []byte {
	if text[len(text)-1] != '{' {
		text = append(text, ',')
	}
	return append(gjson.AppendJSONString(text, name), ':')
}

// appendAttribute appends v as compact JSON, or as {"$base64": "…"} if it is not valid JSON. v.Kind alone cannot be
// trusted, because sessiondb.JSON does not validate its input.
func appendAttribute(text []byte, v sessiondb.Value) []byte {
	if v.Kind != proto.JSON || !isJSON(v.Data) {
		text = base64.StdEncoding.AppendEncode(append(text, `{"$base64":"`...), v.Data)
		return append(text, `"}`...)
	}
	start := len(text)
	text = append(text, v.Data...)
	if v.Data[0] == '"' && text[len(text)-1] == '"' { // a string is already compact
		return text
	}
	return text[:start+len(pretty.UglyInPlace(text[start:]))]
}

// maxJSONDepth is encoding/json's nesting limit.
const maxJSONDepth = 10_000

// isJSON is a faster json.Valid. gjson has no depth limit, so it is used only for input too short to exceed
// maxJSONDepth.
func isJSON(text []byte) bool {
	if len(text) > 2*maxJSONDepth {
		return json.Valid(text)
	}
	return gjson.ValidBytes(text)
}
