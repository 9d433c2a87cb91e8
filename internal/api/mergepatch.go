package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/tidwall/gjson"

	"klatch/internal/budget"
	"klatch/internal/sessiondb"
	"klatch/proto"
)

// maxPatchDepth limits object nesting in a patch. Each level scans all deeper levels again, so without a limit a
// small request could tie up a node.
const maxPatchDepth = 64

// mergeMode selects what a patch may do. In every mode, an object is merged into an object, member by member.
type mergeMode int

const (
	setAndDelete mergeMode = iota // RFC 7396: null removes a member, and any other value replaces it
	setOnly                       // null is a value like any other
	deleteOnly                    // null removes a member, and no object is created to hold it
	existingOnly                  // every member must already be an object, or the merge fails with ErrConflict
)

// mergeInto applies a to the attributes of s as a merge patch. It indexes the members of the objects that it merges,
// with memory from held.
func (a attributes) mergeInto(s *sessiondb.Session, mode mergeMode, held *budget.Reservation) error {
	for name, patch := range a {
		var target json.RawMessage
		old, exists := s.Peek(name)
		if exists && old.Kind == proto.JSON {
			target = old.Data
		}
		switch {
		case mode != setOnly && isNull(patch), mode == deleteOnly && !exists:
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

// requireIn returns a ConflictError unless s has an object for every name in a, at any depth.
func (a attributes) requireIn(s *sessiondb.Session, held *budget.Reservation) error {
	for name, nested := range a {
		err := sessiondb.ErrConflict
		if old, exists := s.Peek(name); exists && old.Kind == proto.JSON && isObject(old.Data) {
			_, err = merge(old.Data, nested, existingOnly, held)
		}
		if errors.Is(err, sessiondb.ErrConflict) {
			return &sessiondb.ConflictError{Current: s.Version(), Attribute: name}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// memberBytes is the size of a member in the index of appendMerged.
const memberBytes = 128

// countMembers returns the number of members of v, or zero if it is not an object.
func countMembers(v gjson.Result) (n int) {
	if v.IsObject() {
		for range v.ForEach {
			n++
		}
	}
	return n
}

// merge implements RFC 7396, section 2. It operates on raw JSON to preserve numbers exactly. A nil target means that
// there is no existing value. Both must be valid, compact JSON.
func merge(target, patch json.RawMessage, mode mergeMode, held *budget.Reservation) (json.RawMessage, error) {
	if !isObject(patch) {
		return patch, nil
	}
	if !isObject(target) {
		target = nil
	}
	return appendMerged(nil, gjson.ParseBytes(target), gjson.ParseBytes(patch), level{mode: mode, held: held})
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
func appendMerged(text []byte, target, patch gjson.Result, at level) (_ []byte, err error) {
	if !patch.IsObject() {
		return append(text, patch.Raw...), nil
	}
	at.depth++
	if at.depth > maxPatchDepth {
		return nil, fmt.Errorf("%w: a merge patch may nest objects %d deep; replace the whole attribute instead",
			sessiondb.ErrInvalid, maxPatchDepth)
	}
	at.members += countMembers(target) + countMembers(patch)
	if !at.held.Grow(budget.Excess(at.members * memberBytes)) {
		return nil, budget.ErrExhausted
	}
	type member struct {
		name       string // quoted
		old, patch string // empty if absent
	}
	members := map[string]member{}
	var order []string
	put := func(name string, m member) {
		if _, known := members[name]; !known {
			order = append(order, name)
		}
		members[name] = m
	}
	if target.IsObject() {
		for name, value := range target.ForEach {
			put(name.Str, member{name: name.Raw, old: value.Raw})
		}
	}
	for name, value := range patch.ForEach {
		old := members[name.Str].old
		if at.mode == existingOnly && !strings.HasPrefix(old, "{") {
			return nil, sessiondb.ErrConflict
		}
		if at.mode != deleteOnly || !value.IsObject() || strings.HasPrefix(old, "{") {
			put(name.Str, member{name.Raw, old, value.Raw})
		}
	}
	text = append(text, '{')
	for _, name := range order {
		m := members[name]
		if m.patch == "null" && at.mode != setOnly {
			continue
		}
		if text[len(text)-1] != '{' {
			text = append(text, ',')
		}
		text = append(append(text, m.name...), ':')
		if m.patch == "" {
			text = append(text, m.old...)
		} else if text, err = appendMerged(text, gjson.Parse(m.old), gjson.Parse(m.patch), at); err != nil {
			return nil, err
		}
	}
	return append(text, '}'), nil
}

func isNull(text json.RawMessage) bool { return string(bytes.TrimSpace(text)) == "null" }

func isObject(text json.RawMessage) bool {
	text = bytes.TrimSpace(text)
	return len(text) > 0 && text[0] == '{'
}
