package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/internal/http/problem"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// change is everything that a web request did to its session. Its JSON form is the body of create, save and rotate.
type change struct {
	Clear      bool         `json:"clear"`
	Delete     []memberPath `json:"delete"`
	Attributes attributes   `json:"attributes"`
	Binary     attributes   `json:"binary"` // the offset and length of each value; see binaryType
	Merge      attributes   `json:"merge"`
	Seen       digests      `json:"seen"`

	Snapshot json.RawMessage `json:"snapshot"` // readSnapshot replaces it with the next two fields
	snapshot *rules.Snapshot
	response rules.Response

	Idle     timeout `json:"idle"`
	Absolute timeout `json:"absolute"`
	Listener string  `json:"listener"`

	User         *string          `json:"user"`
	Label        string           `json:"label"`
	Remember     *bool            `json:"remember"`
	Secret       sessiondb.Secret `json:"secret"`
	WeakSecret   sessiondb.Secret `json:"weakSecret"` // readChange moves it to Secret
	KeepSecret   bool             `json:"keepSecret"`
	Login        bool             `json:"login"`
	LogoutOthers bool             `json:"logoutOthers"`
	Automatic    bool             `json:"automatic"`
	CSRF         []string         `json:"csrf"`

	// The bodies of PATCH, add and append, which the JSON form cannot express.
	patch  attributes
	add    map[string]int64
	append attributes

	wantsPrevious bool // the response names the version to which the change was applied

	binary  map[string][]byte // the values that Binary refers to
	request string            // the same for a request and its retries; empty without a secret or an Idempotency-Key
}

// maxChangeBody returns the size limit of a change. It may replace a full session, and have another as its snapshot.
func (c Call) maxChangeBody() int { return 2 * c.tenant.Sessions.Settings.MaxChangeBytes() }

// readChange reads and validates the request body, and admits a login. Only that of a rotation may be empty.
func (c Call) readChange() (*change, error) {
	body, err := c.readBody(c.maxChangeBody())
	if err != nil {
		return nil, err
	}
	ch := new(change)
	text := body
	var trailer []byte
	if hasMediaType(c.Request.Header.Get("Content-Type"), binaryType) {
		text, trailer, _ = bytes.Cut(body, []byte("\n"))
	}
	if len(text) > 0 || c.Request.Pattern != rotatePath {
		if err := c.parseJSON(text, ch); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(ch.resolveSecret(c.cookie.Secret), ch.checkLogin(c.Request.Pattern)); err != nil {
		return nil, err
	}
	if ch.binary, err = ch.Binary.slice(trailer); err != nil {
		return nil, err
	}
	if err := c.readSnapshot(ch, trailer); err != nil {
		return nil, err
	}
	if c.mergesUnchecked(ch) {
		c.sessions.Reports.NoteUnchecked()
	}
	if ch.Secret != "" || c.Request.Header[keyHeader] != nil {
		ch.request, err = c.fingerprint(body)
	}
	if err == nil && ch.user() != "" && !ch.logsOut() { // a login counts as a write of the user's record
		err = c.api.AdmitWrite(c.tenant.Space, proto.KindUser)
	}
	return ch, err
}

// resolveSecret validates the new secret, if there is one, and leaves it in ch.Secret. old is that of the cookie.
func (ch *change) resolveSecret(old sessiondb.Secret) error {
	valid := ch.Secret.Valid()
	if ch.WeakSecret != "" {
		if ch.Secret != "" || !ch.WeakSecret.Valid() {
			return problem.BadRequest(`Field "weakSecret" takes the place of "secret", and has the same form.`)
		}
		ch.Secret = ch.WeakSecret.Weak()
		valid = true
	}
	if ch.Secret != "" && (!valid || ch.Secret == old) {
		return problem.BadRequest(`Field "secret": send 128 or more fresh random bits, ` +
			`as 22 to 128 letters, digits, "-" and "_". Never take it from a cookie.`)
	}
	return nil
}

// checkLogin rejects the options of a login that do not apply to the route with the given pattern.
func (ch *change) checkLogin(pattern string) error {
	switch {
	case ch.Login && (pattern != rotatePath || ch.User != nil || ch.LogoutOthers):
		return problem.BadRequest(`Field "login" belongs to POST %s, without "user" and "logoutOthers".`, rotatePath)
	case ch.Automatic && pattern != rotatePath:
		return problem.BadRequest(`Field "automatic" belongs to POST %s.`, rotatePath)
	case ch.CSRF != nil && (!ch.Automatic || len(ch.CSRF) > maxBookkeeping):
		return problem.BadRequest(`Field "csrf" belongs to "automatic", and may have %d names.`, maxBookkeeping)
	case ch.KeepSecret && (pattern != savePath || ch.User == nil):
		return problem.BadRequest(`Field "keepSecret" belongs to POST %s, with "user".`, savePath)
	}
	return nil
}

// slice returns the parts of trailer whose offsets and lengths are in a.
func (a attributes) slice(trailer []byte) (map[string][]byte, error) {
	values := make(map[string][]byte, len(a))
	unused := len(trailer) // overlapping values could otherwise multiply the body's size
	for name, text := range a {
		offset, length, err := parseExtent(string(text))
		if err != nil || offset < 0 || length < 0 || length > unused || offset > len(trailer)-length {
			return nil, problem.BadRequest("Binary attribute %.64q needs an [offset, length] within the %d bytes "+
				"after the first line of a body of type %s.", races.MaskName(name), len(trailer), binaryType)
		}
		values[name] = trailer[offset:][:length]
		unused -= length
	}
	return values, nil
}

// parseExtent parses compact JSON of the form [offset,length].
func parseExtent(text string) (offset, length int, err error) {
	first, second, _ := strings.Cut(text, ",")
	offset, offsetErr := strconv.Atoi(strings.TrimPrefix(first, "["))
	length, lengthErr := strconv.Atoi(strings.TrimSuffix(second, "]"))
	return offset, length, cmp.Or(offsetErr, lengthErr)
}

// user returns the user to bind, or "" if there is none.
func (ch *change) user() string {
	if ch.User == nil {
		return ""
	}
	return *ch.User
}

// logsOut reports whether the change logs the user out, on this device or on the others.
func (ch *change) logsOut() bool { return ch.unbinds() || ch.LogoutOthers }

// unbinds reports whether the change removes the session's user.
func (ch *change) unbinds() bool { return ch.User != nil && *ch.User == "" }

// names returns the attributes that the change names.
func (ch *change) names() []string {
	names := slices.Collect(maps.Keys(ch.Attributes))
	names = slices.AppendSeq(names, maps.Keys(ch.Binary))
	names = slices.AppendSeq(names, maps.Keys(ch.Merge))
	for _, path := range ch.Delete {
		names = append(names, path[0])
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// bytesRead returns the size of the attributes whose old values the change needs.
func (ch *change) bytesRead(old proto.Attributes) (total int) {
	read := map[string]bool{}
	for _, path := range ch.Delete {
		read[path[0]] = read[path[0]] || len(path) > 1
	}
	for _, group := range []attributes{ch.Merge, ch.patch, ch.append} {
		for name := range group {
			read[name] = true
		}
	}
	for name, size := range old.Sizes() {
		if _, added := ch.add[name]; added || read[name] {
			total += size
		}
	}
	return total
}

// apply changes the attributes and timeouts of s.
func (c Call) apply(ch *change, s *sessiondb.Session) error {
	held := c.newReservation()
	defer held.Release()
	if ch.Clear {
		s.Replace(nil)
	}
	if err := patchDeleting(ch.Delete, ch.Merge).mergeInto(s, deleteOnly, held); err != nil {
		return err
	}
	for name, text := range ch.Attributes {
		s.Set(name, sessiondb.JSON(text))
	}
	for name, data := range ch.binary {
		s.Set(name, sessiondb.Bytes(data))
	}
	if err := ch.Merge.mergeInto(s, setOnly, held); err != nil {
		return err
	}
	if err := ch.patch.mergeInto(s, setAndDelete, held); err != nil {
		return err
	}
	for name, n := range ch.add {
		s.Add(name, n)
	}
	for name, item := range ch.append {
		s.Append(name, item)
	}
	if ch.Listener != "" {
		if err := s.SetListener(ch.Listener); err != nil {
			return err
		}
	}
	settings := c.sessions.Settings
	return s.SetTimeouts(ch.Idle.resolve(settings.Idle), ch.Absolute.resolve(settings.Absolute))
}

// timeout is a JSON duration, or "default" for the tenant's setting.
type timeout struct {
	value     duration
	isDefault bool
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *timeout) UnmarshalJSON(text []byte) error {
	t.isDefault = string(text) == `"default"`
	if t.isDefault {
		return nil
	}
	return t.value.UnmarshalJSON(text)
}

func (t timeout) resolve(setting time.Duration) time.Duration {
	if t.isDefault {
		return setting
	}
	return time.Duration(t.value)
}

// memberPath names an attribute, and optionally a member of its nested objects. It is never empty.
type memberPath []string

// UnmarshalJSON implements json.Unmarshaler. It accepts a name or an array of names.
func (p *memberPath) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		text = fmt.Appendf(nil, "[%s]", text)
	}
	if countItems(text, 1) > maxPatchDepth || json.Unmarshal(text, (*[]string)(p)) != nil || len(*p) == 0 {
		return fmt.Errorf("delete %.40s: use a name, or an array of 1 to %d names", text, maxPatchDepth)
	}
	return nil
}

// patchDeleting returns a merge patch that has null at each path. A member that merged sets again gets a placeholder
// instead, so that it keeps its position in its object.
func patchDeleting(paths []memberPath, merged attributes) attributes {
	if len(paths) == 0 {
		return nil
	}
	patch := attributes{}
	for name, group := range groupPaths(slices.SortedFunc(slices.Values(paths), slices.Compare), 0) {
		var nested jsonValue
		if len(group[0]) > 1 && isObject(merged[name]) {
			nested = parseValue(merged[name])
		}
		patch[name] = appendDeleting(nil, group, 1, nested)
	}
	return patch
}

// appendDeleting appends the part of that patch for sorted paths whose first depth names are the same. merged is the
// value that is set at those names, if any.
func appendDeleting(text []byte, paths []memberPath, depth int, merged jsonValue) []byte {
	if len(paths[0]) == depth { // the shortest path includes the others
		if merged.raw != "" {
			return append(text, '0')
		}
		return append(text, "null"...)
	}
	members := map[string]jsonValue{}
	byName := func(path memberPath, name string) int { return cmp.Compare(path[depth], name) }
	for name, value := range merged.members {
		if _, deleted := slices.BinarySearchFunc(paths, name.Str, byName); deleted {
			members[name.Str] = value
		}
	}
	text = append(text, '{')
	for name, group := range groupPaths(paths, depth) {
		text = appendDeleting(appendName(text, name), group, depth+1, members[name])
	}
	return append(text, '}')
}

// groupPaths iterates over the runs of paths that have the same name at depth.
func groupPaths(paths []memberPath, depth int) iter.Seq2[string, []memberPath] {
	return func(yield func(string, []memberPath) bool) {
		start := 0
		for i, path := range paths {
			if i+1 < len(paths) && paths[i+1][depth] == path[depth] {
				continue
			}
			if !yield(path[depth], paths[start:i+1]) {
				return
			}
			start = i + 1
		}
	}
}
