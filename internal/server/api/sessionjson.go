package api

import (
	"encoding/base64"
	"encoding/json"
	"time"

	"github.com/tidwall/gjson"
	"github.com/tidwall/pretty"

	"klatch/internal/session"
	"klatch/proto"
)

// sessionJSON returns a session for an answer. It leaves out an empty secret.
//
// Most answers of the API are sessions. encoding/json would need a seventh of the time of such a request, mostly to check the attributes.
func sessionJSON(s *session.Session, secret session.Secret) []byte {
	text := append(make([]byte, 0, 512), '{')
	field := func(name, value string) { text = gjson.AppendJSONString(appendName(text, name), value) }
	field("id", s.ID())
	field("version", s.Version().String())
	field("created", s.Created().UTC().Format(time.RFC3339Nano))
	field("lastAccess", s.LastAccess().UTC().Format(time.RFC3339Nano))
	field("idle", duration(s.Idle()).String())
	field("absolute", duration(s.Absolute()).String())
	field("principal", s.User())
	field("route", s.Route())
	text = append(appendName(text, "attributes"), '{')
	for name, v := range s.All() {
		text = appendAttribute(appendName(text, name), v)
	}
	text = append(text, '}')
	if secret != "" {
		field("secret", string(secret))
	}
	return append(text, '}')
}

// appendName begins the next member of the open object in text.
func appendName(text []byte, name string) []byte {
	if text[len(text)-1] != '{' {
		text = append(text, ',')
	}
	return append(gjson.AppendJSONString(text, name), ':')
}

// appendAttribute appends a value as JSON without white space. Bytes that are not JSON become {"$base64": "…"}. The kind of a value is
// no proof, because session.JSON does not check its text.
func appendAttribute(text []byte, v session.Value) []byte {
	if v.Kind != proto.JSON || !isJSON(v.Data) {
		text = base64.StdEncoding.AppendEncode(append(text, `{"$base64":"`...), v.Data)
		return append(text, `"}`...)
	}
	start := len(text)
	text = append(text, v.Data...)
	return text[:start+len(pretty.UglyInPlace(text[start:]))]
}

// maxJSONDepth is how deep encoding/json lets values be nested.
const maxJSONDepth = 10_000

// isJSON is a faster json.Valid. gjson has no limit for the depth, so it gets only texts that are too short to exceed maxJSONDepth.
func isJSON(text []byte) bool {
	if len(text) > 2*maxJSONDepth {
		return json.Valid(text)
	}
	return gjson.ValidBytes(text)
}
