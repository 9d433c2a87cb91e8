package api

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// binaryType is the media type of sessions and changes whose binary attributes are not encoded. The body is one line of
// JSON, followed by the bytes of those attributes. The field "binary" has the offset and length of each.
const binaryType = "application/vnd.klatch.session"

// hasMediaType reports whether a header names a media type, with any parameters.
func hasMediaType(header, mediaType string) bool {
	name, _, _ := strings.Cut(header, ";")
	return strings.EqualFold(strings.TrimSpace(name), mediaType)
}

// maxPooledResponse is the size of the largest buffer that is reused for responses.
const maxPooledResponse = 256 << 10

// sessionBody is a response with a session. Zero fields are omitted.
type sessionBody struct {
	*sessiondb.Session
	secret   sessiondb.Secret
	previous proto.Version // the version that a save was applied to
	result   *rules.Result // of a save that has named a snapshot
	seen     digests
	replaced bool          // the session has been rotated since it had the request's secret
	lock     proto.Version // a new lock's token; the body is then {"token": …, "session": …}

	minimal bool // omit the attributes
	binary  bool // use binaryType
}

// writeSession responds with a session, in the form that the client prefers. The caller reserves the memory and sets
// the ETag.
func (c Call) writeSession(status int, body sessionBody) error {
	body.replaced = body.replaced || body.UnderOldID()
	body.binary = hasMediaType(c.Request.Header.Get("Accept"), binaryType)
	body.minimal = body.minimal || c.Request.Method != http.MethodGet && c.prefersMinimal()
	if body.minimal {
		c.SetHeader("Preference-Applied", "return=minimal")
	}
	// After a minimal response, the client has still not seen the changes of other requests.
	needsSeen := body.result == nil && (body.seen == nil || !body.minimal)
	if needsSeen && c.sessions.Settings.Conflict == rules.Strict {
		body.seen = digests(rules.DigestsOf(body.Attributes()))
	}
	contentType := "application/json"
	if body.binary {
		contentType = binaryType
	}
	buffer := c.api.responses.Get().(*[]byte)
	text := body.appendTo((*buffer)[:0])
	if cap(text) <= maxPooledResponse {
		*buffer = text
	}
	defer c.api.responses.Put(buffer)
	c.setProof(body.Session)
	c.SetHeader("Content-Type", contentType)
	c.SetHeader("Content-Length", strconv.Itoa(len(text)))
	c.SetHeader("Cache-Control", "no-store")
	return c.write(status, text)
}

// prefersMinimal reports whether the request has the preference return=minimal.
func (c Call) prefersMinimal() bool {
	value, _ := c.preference("return")
	return value == "minimal"
}

// preference looks up a name in the request's Prefer headers (RFC 7240).
func (c Call) preference(wanted string) (value string, found bool) {
	for preference := range strings.SplitSeq(strings.Join(c.Request.Header["Prefer"], ","), ",") {
		preference, _, _ = strings.Cut(preference, ";")
		if name, value, _ := strings.Cut(preference, "="); strings.EqualFold(strings.TrimSpace(name), wanted) {
			return strings.Trim(value, ` "`), true
		}
	}
	return "", false
}

// appendTo encodes b. It is hand-written because most API responses are sessions, and encoding/json would validate
// every attribute again.
func (b sessionBody) appendTo(text []byte) []byte {
	var attributes proto.Attributes
	if !b.minimal {
		attributes = b.Attributes()
	}
	text = slices.Grow(text, attributes.ExpandedSize()+512) // usually enough for the other fields
	end := "}\n"
	if b.lock != 0 {
		text = fmt.Appendf(text, `{"token":"%s","session":`, b.lock)
		end = "}}\n"
	}
	text = b.appendMetadata(append(text, '{'))
	if b.minimal {
		return append(text, end...)
	}

	trailer := make([][]byte, 0, 16) // these two stay on the stack for most sessions
	index := append(make([]byte, 0, 512), `,"binary":{`...)
	offset := 0
	text = append(text, `,"attributes":{`...)
	for name, v := range attributes.All() {
		if b.binary && v.Kind != proto.JSON {
			index = appendExtent(appendName(index, name), offset, len(v.Data))
			offset += len(v.Data)
			trailer = append(trailer, v.Data)
		} else {
			text = appendAttribute(appendName(text, name), v)
		}
	}
	text = append(text, '}')
	if b.binary {
		text = append(append(text, index...), '}')
	}
	text = append(text, end...)
	for _, data := range trailer {
		text = append(text, data...)
	}
	return text
}

// appendMetadata appends all fields but the attributes.
func (b sessionBody) appendMetadata(text []byte) []byte {
	key := func(name string) []byte { return append(append(append(text, `,"`...), name...), `":`...) } // unescaped
	field := func(name, value string) { text = gjson.AppendJSONString(key(name), value) }
	date := func(name string, t time.Time) {
		text = append(t.UTC().AppendFormat(append(key(name), '"'), time.RFC3339Nano), '"')
	}
	text = gjson.AppendJSONString(append(text, `"id":`...), b.AskedID())
	if b.ID() != b.AskedID() {
		field("forwardedTo", b.ID())
	}
	text = appendVersion(key("version"), b.Version())
	date("created", b.Created())
	date("loggedIn", b.LoggedIn())
	date("lastAccess", b.LastAccess())
	field("idle", duration(b.Idle()).String())
	field("absolute", duration(b.Absolute()).String())
	text = strconv.AppendInt(key("idleSeconds"), int64(b.Idle()/time.Second), 10)
	field("user", b.User())
	field("route", b.Route())
	if application := b.Application(); application != "" {
		field("application", application)
	}
	if listener := b.Listener(); listener != "" {
		field("listener", listener)
	}
	if b.secret != "" && !b.secret.IsWeak() {
		field("secret", string(b.secret))
	}
	if b.previous != 0 {
		text = appendVersion(key("previous"), b.previous)
	}
	if b.result != nil {
		text = appendResult(text, b.result)
	}
	if b.seen != nil {
		field("seen", b.seen.String())
	}
	if b.replaced {
		text = append(text, `,"replaced":true`...)
	}
	return text
}

// appendName starts the next member of the unterminated object in text.
func appendName(text []byte, name string) []byte {
	if text[len(text)-1] != '{' {
		text = append(text, ',')
	}
	return append(gjson.AppendJSONString(text, name), ':')
}

// appendVersion appends a version in quotes.
func appendVersion(text []byte, v proto.Version) []byte {
	return append(strconv.AppendUint(append(text, '"'), uint64(v), 10), '"')
}

// appendExtent appends the position of a binary attribute.
func appendExtent(text []byte, offset, length int) []byte {
	text = strconv.AppendInt(append(text, '['), int64(offset), 10)
	text = strconv.AppendInt(append(text, ','), int64(length), 10)
	return append(text, ']')
}

// appendAttribute appends v, as {"$base64": "…"} if it is not JSON.
func appendAttribute(text []byte, v sessiondb.Value) []byte {
	if v.Kind == proto.JSON {
		return append(text, v.Data...)
	}
	text = base64.StdEncoding.AppendEncode(append(text, `{"$base64":"`...), v.Data)
	return append(text, `"}`...)
}
