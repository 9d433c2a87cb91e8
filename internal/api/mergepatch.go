package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/tidwall/gjson"
	"github.com/tidwall/pretty"

	"klatch/internal/budget"
	"klatch/internal/sessiondb"
	"klatch/proto"
)

// maxPatchDepth limits object nesting in a patch. Each level scans all deeper levels again, so without a limit a
// small request could tie up a node.
const maxPatchDepth = 64

// mergeInto applies a to the attributes of s as a JSON merge patch (RFC 7396). For each member of the patch:
//   - null removes the attribute;
//   - an object is merged into the attribute, if that is an object too;
//   - anything else replaces the attribute.
//
// Merging indexes the members of the objects that it merges, with memory from held.
func (a attributes) mergeInto(s *sessiondb.Session, held *budget.Reservation) error {
	for name, patch := range a {
		if isNull(patch) {
			s.Delete(name)
			continue
		}
		var target json.RawMessage
		if old, ok := s.Get(name); ok && old.Kind == proto.JSON {
			target = old.Data
		}
		merged, err := merge(target, patch, held)
		if err != nil {
			return err
		}
		s.Set(name, sessiondb.JSON(merged))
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
// there is no existing value. patch must be valid JSON.
func merge(target, patch json.RawMessage, held *budget.Reservation) (json.RawMessage, error) {
	if !isObject(patch) {
		return patch, nil
	}
	if !isObject(target) || !json.Valid(target) {
		target = nil
	}
	merged, err := appendMerged(nil, gjson.ParseBytes(target), gjson.ParseBytes(patch), level{held: held})
	return pretty.UglyInPlace(merged), err
}

// level describes the objects that enclose a value during a merge.
type level struct {
	depth   int                 // their number
	members int                 // the total size of their indexes
	held    *budget.Reservation // covers those indexes
}

// appendMerged appends target with patch applied, and sorts the members of merged objects. All levels share the input
// and the output, so memory does not grow with the depth.
func appendMerged(text []byte, target, patch gjson.Result, at level) (_ []byte, err error) {
	if !patch.IsObject() {
		return append(text, patch.Raw...), nil
	}
	at.depth++
	if at.depth > maxPatchDepth {
		return nil, fmt.Errorf("%w: a merge patch may nest objects %d deep; replace the attributes by PUT instead",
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
	if target.IsObject() {
		for name, value := range target.ForEach {
			members[name.Str] = member{name: name.Raw, old: value.Raw}
		}
	}
	for name, value := range patch.ForEach {
		members[name.Str] = member{name.Raw, members[name.Str].old, value.Raw}
	}
	text = append(text, '{')
	for _, name := range slices.Sorted(maps.Keys(members)) {
		m := members[name]
		if m.patch == "null" {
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
