package api

import (
	"bytes"
	"encoding/json"
	"fmt"

	"klatch/internal/budget"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// maxPatchDepth limits object nesting in a patch, and with it the recursion of a merge.
const maxPatchDepth = 64

// mergeMode selects what a patch may do. In every mode, an object is merged into an object, member by member.
type mergeMode int

const (
	setAndDelete mergeMode = iota // RFC 7396: null removes a member, and any other value replaces it
	setOnly                       // null is a value like any other
	deleteOnly                    // null removes a member, and no member or object is created
)

// mergeInto applies a to the attributes of s as a merge patch. It indexes the members of the objects that it merges,
// with memory from held.
func (a attributes) mergeInto(s *sessiondb.Session, mode mergeMode, held *budget.Reservation) error {
	for name, patch := range a {
		if mode != setOnly && isNull(patch) { // before Peek, which may have to expand the value
			s.Delete(name)
			continue
		}
		var target json.RawMessage
		old, exists := s.Peek(name)
		if exists && old.Kind == proto.JSON {
			target = old.Data
		}
		switch {
		case mode == deleteOnly && !exists:
			s.Delete(name)
		case mode == deleteOnly && !isObject(target):
			s.Set(name, old) // even without effect, a write protects the attribute from a pre-login cookie
		default:
			merged, err := merge(target, patch, mode, held)
			if err != nil {
				return err
			}
			s.Set(name, sessiondb.JSON(merged))
		}
	}
	return nil
}

// memberBytes is the size of a member in pairMembers.
const memberBytes = 160

// merge implements RFC 7396, section 2. It operates on raw JSON to preserve numbers exactly. A nil target means that
// there is no existing value. Both must be valid, compact JSON.
func merge(target, patch json.RawMessage, mode mergeMode, held *budget.Reservation) (json.RawMessage, error) {
	if !isObject(patch) {
		return patch, nil
	}
	if !isObject(target) {
		target = nil
	}
	return appendMerged(nil, parseValue(target), parseValue(patch), level{mode: mode, held: held})
}

// level describes the objects that enclose a value during a merge.
type level struct {
	mode    mergeMode
	depth   int                 // their number
	members int                 // the total size of their indexes
	held    *budget.Reservation // covers those indexes
}

// appendMerged appends target with patch applied, and keeps the order of the members. All levels share the input
// and the output, so memory does not grow with the depth.
func appendMerged(text []byte, target, patch jsonValue, at level) (_ []byte, err error) {
	if !patch.isObject() {
		return append(text, patch.raw...), nil
	}
	at.depth++
	if at.depth > maxPatchDepth {
		return nil, fmt.Errorf("%w: a merge patch may nest objects %d deep; replace the whole attribute instead",
			rules.ErrInvalid, maxPatchDepth)
	}
	count := countMembers(target) + countMembers(patch)
	at.members += count
	if !at.held.Grow(budget.Excess(at.members * memberBytes)) {
		return nil, budget.ErrExhausted
	}
	text = append(text, '{')
	for _, m := range pairMembers(target, patch, count) {
		if at.mode == deleteOnly && (m.old.raw == "" || m.patch.isObject() && !m.old.isObject()) {
			m.patch = jsonValue{}
		}
		if m.patch.raw == "null" && at.mode != setOnly || m.patch.raw == "" && m.old.raw == "" {
			continue
		}
		if text[len(text)-1] != '{' {
			text = append(text, ',')
		}
		text = append(append(text, m.name...), ':')
		if m.patch.raw == "" {
			text = append(text, m.old.raw...)
		} else if text, err = appendMerged(text, m.old, m.patch, at); err != nil {
			return nil, err
		}
	}
	return append(text, '}'), nil
}

// member is a name with its values in the target and in the patch, one of which may be missing.
type member struct {
	name       string // quoted
	old, patch jsonValue
}

// pairMembers returns the members of target, followed by those that only patch has. count is their maximum number.
func pairMembers(target, patch jsonValue, count int) []member {
	members := make([]member, 0, count)
	index := make(map[string]int, count)
	find := func(name, quoted string) *member {
		i, known := index[name]
		if !known {
			i = len(members)
			index[name] = i
			members = append(members, member{name: quoted})
		}
		return &members[i]
	}
	for name, value := range target.members {
		find(name.Str, name.Raw).old = value
	}
	for name, value := range patch.members {
		find(name.Str, name.Raw).patch = value
	}
	return members
}

func countMembers(v jsonValue) (n int) {
	for range v.members {
		n++
	}
	return n
}

func isNull(text json.RawMessage) bool { return string(bytes.TrimSpace(text)) == "null" }

func isObject(text json.RawMessage) bool {
	text = bytes.TrimSpace(text)
	return len(text) > 0 && text[0] == '{'
}
