package redis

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

	"klatch/internal/keyspace"
	"klatch/proto"
)

// Session libraries such as express-session save a whole session as one JSON object. So of two requests that run at the same time, the
// later save undoes what the other one has changed, and a save after a log-out brings the session back. For the keys in
// Options.Sessions, klatch prevents both: each GET adds a member to the object that names the version, and the library writes the member
// back. So klatch knows what each request has read, over any connection, and merges its changes into the newest session.

// tokenMember is the member that names the version. Its value is VERSION.REQUEST.CHECK.
const tokenMember = "~v"

const (
	// changesKept is how long a session remembers its changes. A request that takes longer overwrites the session, as on Redis.
	changesKept = 2 * time.Minute
	// maxChanges is how many changes a session remembers.
	maxChanges = 64
)

// isSession reports whether a key holds a session in JSON.
func (s *Server) isSession(key []byte) bool {
	return slices.ContainsFunc(s.Sessions, func(pattern string) bool { return keyspace.Match([]byte(pattern), key) })
}

// shown returns the text of a string as GET answers it.
func (c *call) shown(key []byte, v *keyspace.Value) []byte {
	text := v.Members[0]
	if !c.server.isSession(key) {
		return text
	}
	end := bytes.TrimRight(text, " \r\n\t")
	if len(end) < 2 || end[0] != '{' || end[len(end)-1] != '}' {
		return text
	}
	if v.Version == 0 {
		c.unsaved = true
		return text
	}
	request := rand.Uint32()
	shown := append(make([]byte, 0, len(text)+60), end[:len(end)-1]...)
	if len(bytes.TrimSpace(shown)) > 1 {
		shown = append(shown, ',')
	}
	return fmt.Appendf(shown, `"%s":"%d.%d.%d"}`, tokenMember, v.Version, request, tokenCheck(key, v.Version, request))
}

// tokenCheck binds a token to its key. Some libraries copy all members of a session into a new one at a log-in.
func tokenCheck(key []byte, version proto.Version, request uint32) uint32 {
	return crc32.ChecksumIEEE(fmt.Appendf(slices.Clone(key), "\x00%d.%d", version, request))
}

// token is what a request has read.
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

// member is one member of a JSON object.
type member struct {
	name string
	text json.RawMessage
}

// object is a JSON object with its members in their order.
type object []member

func parseObject(text []byte) (object, bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	if begin, err := d.Token(); err != nil || begin != json.Delim('{') {
		return nil, false
	}
	var o object
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return nil, false
		}
		m := member{name: name.(string)}
		if d.Decode(&m.text) != nil {
			return nil, false
		}
		o = append(o, m)
	}
	_, err := d.Token()
	return o, err == nil
}

// get returns the text of a member, or nil.
func (o object) get(name string) json.RawMessage {
	for _, m := range o {
		if m.name == name {
			return m.text
		}
	}
	return nil
}

func (o object) encode() []byte {
	text := []byte{'{'}
	for i, m := range o {
		if i > 0 {
			text = append(text, ',')
		}
		name, _ := json.Marshal(m.name) // a string cannot fail
		text = append(append(append(text, name...), ':'), m.text...)
	}
	return append(text, '}')
}

func hash(text []byte) uint32 { return crc32.Checksum(text, castagnoli) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// saveSession returns the value to store when a client sets a session. It returns nil if the session was deleted after the client had
// read it: it must not come back.
func (c *call) saveSession(key []byte, next *keyspace.Value) (*keyspace.Value, error) {
	sent, ok := parseObject(next.Members[0])
	if !ok {
		return next, nil
	}
	read, ok := parseToken(key, sent.get(tokenMember))
	sent = slices.DeleteFunc(sent, func(m member) bool { return m.name == tokenMember })
	next.Members = [][]byte{sent.encode()}
	if !ok {
		return next, nil // a new session
	}
	if deleted, err := c.unit.Deleted(c.database, key); err != nil || deleted {
		return nil, err
	}
	old, err := c.get(key)
	if old == nil || err != nil || byte(old.Type) != isString {
		return next, err
	}
	current, ok := parseObject(old.Members[0])
	if !ok {
		return next, nil
	}
	merged, changes := mergeSession(current, sent, old, read)
	next.Members = [][]byte{merged.encode()}
	next.Changes, next.ChangesAfter = forgetOld(changes, old.ChangesAfter, c.unit.Now)
	return next, nil
}

// mergeSession returns the current session with the changes of a request. A member that the request has not changed keeps its newest
// value. It also returns the list of changes with the new ones.
func mergeSession(current, sent object, old *keyspace.Value, read token) (merged object, changes []proto.MemberChange) {
	changes = slices.Clone(old.Changes)
	known := read.version >= old.ChangesAfter
	seen := map[uint32]bool{}
	changed := func(id, before, now uint32) bool {
		seen[id] = true
		if known && now == asRead(old.Changes, read, id, before) {
			return false
		}
		changes = append(changes, proto.MemberChange{Request: read.request, Member: id, Before: before})
		return true
	}
	take := func(name string) bool {
		if name == "cookie" { // the newest expiry is right for all
			return true
		}
		return changed(hash([]byte(name)), hash(current.get(name)), hash(sent.get(name)))
	}
	for _, m := range current {
		text := m.text
		if take(m.name) {
			text = sent.get(m.name)
		}
		if text != nil {
			merged = append(merged, member{m.name, text})
		}
	}
	for _, m := range sent {
		if current.get(m.name) == nil && take(m.name) {
			merged = append(merged, m)
		}
	}
	for _, c := range old.Changes { // members that this request has removed too
		if !seen[c.Member] {
			changed(c.Member, hash(nil), hash(nil))
		}
	}
	return merged, changes
}

// asRead returns the hash of a member as the request knows it: as it has read it, or as it has saved it since. current is the hash of
// its value now.
func asRead(changes []proto.MemberChange, read token, member, current uint32) uint32 {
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

// forgetOld removes changes that no request needs any more. It returns the version after which the list is complete.
func forgetOld(changes []proto.MemberChange, after proto.Version, now time.Time) ([]proto.MemberChange, proto.Version) {
	for len(changes) > maxChanges || len(changes) > 0 && changes[0].Version != 0 && now.Sub(changes[0].Version.Time()) > changesKept {
		after = max(after, changes[0].Version)
		changes = changes[1:]
	}
	return changes, after
}
