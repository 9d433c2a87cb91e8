package resp

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace"
	"klatch/proto"
)

// Session libraries such as express-session save the whole session as one JSON object. Concurrent requests therefore
// overwrite each other's changes, and a save after logout resurrects the session. klatch prevents both for the keys in
// Options.Sessions: each GET adds a version token to the object, and the library writes it back. The token identifies
// what the request read, on whichever connection, so its changes can be merged into the latest session.

// tokenMember is the JSON member that holds the version token, formatted VERSION.REQUEST.CHECK.
const tokenMember = "~v"

const (
	// changesKept is the retention of a session's change history. A request that takes longer overwrites the session,
	// as it would on Redis.
	changesKept = 2 * time.Minute
	// maxChanges caps the length of a session's change history.
	maxChanges = 64
	// tokenBytes is the most that the version token adds to a session.
	tokenBytes = 60
	// memberBytes is the memory that a merge needs for each member, in addition to its text.
	memberBytes = 256
)

// isSession reports whether key holds a JSON session.
func (s *Server) isSession(key []byte) bool {
	return slices.ContainsFunc(s.Sessions, func(pattern string) bool { return keyspace.Match([]byte(pattern), key) })
}

// isObject reports whether text is exactly one JSON object. Any other value is opaque, even in a session's key.
func isObject(text []byte) bool {
	return len(text) > 0 && text[0] == '{' && utf8.Valid(text) && json.Valid(text)
}

// shown returns a string value as GET serves it, with a version token added to sessions.
func (c *call) shown(key []byte, v *keyspace.Value) []byte {
	text := v.Members[0]
	if !c.server.isSession(key) || !isObject(text) {
		return text
	}
	if v.Version == 0 {
		c.unsaved = true
		return text
	}
	request, end := rand.Uint32(), bytes.TrimRight(text, " \r\n\t")
	shown := append(make([]byte, 0, len(text)+tokenBytes), end[:len(end)-1]...)
	if len(bytes.TrimSpace(shown)) > 1 {
		shown = append(shown, ',')
	}
	return fmt.Appendf(shown, `"%s":"%d.%d.%d"}`, tokenMember, v.Version, request, tokenCheck(key, v.Version, request))
}

// tokenCheck binds a token to its key, because some libraries copy all members into a new session at login.
func tokenCheck(key []byte, version proto.Version, request uint32) uint32 {
	return crc32.ChecksumIEEE(fmt.Appendf(slices.Clone(key), "\x00%d.%d", version, request))
}

// token identifies a request and the session version that it read.
type token struct {
	version proto.Version
	request uint32
}

func parseToken(key []byte, text json.RawMessage) (t token, ok bool) {
	parts := strings.Split(strings.Trim(string(text), `"`), ".")
	if len(parts) != 3 {
		return t, false
	}
	version, err1 := strconv.ParseUint(parts[0], 10, 64)
	request, err2 := strconv.ParseUint(parts[1], 10, 32)
	check, err3 := strconv.ParseUint(parts[2], 10, 32)
	t = token{proto.Version(version), uint32(request)}
	return t, errors.Join(err1, err2, err3) == nil && uint32(check) == tokenCheck(key, t.version, t.request)
}

// object is a JSON object that preserves member order.
type object struct {
	names []string
	texts map[string]json.RawMessage
}

// set adds or replaces a member. As in JSON.parse, a repeated name keeps its first position and its last value.
func (o *object) set(name string, text json.RawMessage) {
	if o.texts == nil {
		o.texts = map[string]json.RawMessage{}
	}
	if o.texts[name] == nil {
		o.names = append(o.names, name)
	}
	o.texts[name] = text
}

// remove deletes a member and returns its raw value, or nil.
func (o *object) remove(name string) json.RawMessage {
	text := o.texts[name]
	delete(o.texts, name)
	o.names = slices.DeleteFunc(o.names, func(other string) bool { return other == name })
	return text
}

// parseObject returns false if text is not a JSON object, or if the call has stopped.
func (c *call) parseObject(text []byte) (o object, ok bool) {
	if !isObject(text) {
		return o, false
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if _, err := d.Token(); err != nil {
		return o, false
	}
	for d.More() {
		var text json.RawMessage
		name, err := d.Token()
		if err != nil || d.Decode(&text) != nil || c.stopped() {
			return o, false
		}
		o.set(name.(string), text)
		c.fail(c.out.hold(budget.Excess(len(o.names) * memberBytes)))
	}
	return o, true
}

func (o *object) encode() []byte {
	text := []byte{'{'}
	for i, name := range o.names {
		if i > 0 {
			text = append(text, ',')
		}
		quoted, _ := json.Marshal(name) // marshaling a string cannot fail
		text = append(append(append(text, quoted...), ':'), o.texts[name]...)
	}
	return append(text, '}')
}

func hash(text []byte) uint32 { return crc32.Checksum(text, castagnoli) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// prepareSession turns next, a session that a client has set, into the value to store. It returns false if the session
// was deleted after the client read it, so that it is not resurrected.
func (c *call) prepareSession(key []byte, next *keyspace.Value) (save bool) {
	if len(next.Members[0]) > c.values.MaxBytes()+tokenBytes {
		return true // the write will fail, so parsing is not worth its cost
	}
	sent, ok := c.parseObject(next.Members[0])
	if !ok {
		return true
	}
	read, ok := parseToken(key, sent.remove(tokenMember))
	next.Members[0] = sent.encode()
	if !ok {
		return true // a new session
	}
	old := c.get(key) // reserves the memory of the record, even if it has been flushed
	if deleted, err := c.unit.Deleted(c.database, key); err != nil || deleted {
		c.fail(err)
		return false
	}
	if old != nil && old.Type == keyspace.StringValue {
		if current, ok := c.parseObject(old.Members[0]); ok {
			merged, changes := mergeSession(current, sent, old, read)
			next.Members[0] = merged.encode()
			next.Changes, next.ChangesAfter = trimChanges(changes, old.ChangesAfter, c.now)
		}
	}
	return true
}

// mergeSession applies a request's changes to the current session; members that the request left alone keep their
// latest values. It also returns the updated change history.
func mergeSession(
	current, sent object, old *keyspace.Value, read token,
) (merged object, changes []keyspace.MemberChange) {
	changes = slices.Clone(old.Changes)
	known := read.version >= old.ChangesAfter
	seen := map[uint32]bool{}
	changed := func(id, before, now uint32) bool {
		seen[id] = true
		if known && now == asRead(old.Changes, read, id, before) {
			return false
		}
		changes = append(changes, keyspace.MemberChange{Request: read.request, Member: id, Before: before})
		return true
	}
	take := func(name string) bool {
		if name == "cookie" { // the latest expiry always wins
			return true
		}
		return changed(hash([]byte(name)), hash(current.texts[name]), hash(sent.texts[name]))
	}
	for _, name := range current.names {
		text := current.texts[name]
		if take(name) {
			text = sent.texts[name]
		}
		if text != nil {
			merged.set(name, text)
		}
	}
	for _, name := range sent.names {
		if current.texts[name] == nil && take(name) {
			merged.set(name, sent.texts[name])
		}
	}
	for _, c := range old.Changes { // members that this request also removed
		if !seen[c.Member] {
			changed(c.Member, hash(nil), hash(nil))
		}
	}
	return merged, changes
}

// asRead returns the hash of a member as the request last saw it, whether by reading or by saving it. current is the
// hash of the member's current value.
func asRead(changes []keyspace.MemberChange, read token, member, current uint32) uint32 {
	from := 0
	for i, c := range changes {
		if c.Version != 0 && c.Version <= read.version || c.Request == read.request && c.Member == member {
			from = i + 1
		}
	}
	for _, c := range changes[from:] {
		if c.Member == member {
			return c.Before
		}
	}
	return current
}

// trimChanges trims the change history and returns the version after which it is complete.
func trimChanges(
	changes []keyspace.MemberChange, after proto.Version, now time.Time,
) ([]keyspace.MemberChange, proto.Version) {
	for len(changes) > maxChanges ||
		len(changes) > 0 && changes[0].Version != 0 && now.Sub(changes[0].Version.Time()) > changesKept {
		after = max(after, changes[0].Version)
		changes = changes[1:]
	}
	return changes, after
}
