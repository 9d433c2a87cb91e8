package api

import (
	"bytes"
	"encoding/json"
	"fmt"

	"klatch/internal/session"
	"klatch/proto"
)

// maxPatchDepth limits object nesting in a patch. Each level decodes all deeper levels again, so without a limit a
// small request could tie up a node.
const maxPatchDepth = 64

// mergeInto applies a to the attributes of s as a JSON merge patch (RFC 7396). For each member of the patch:
//   - null removes the attribute;
//   - an object is merged into the attribute, if that is an object too;
//   - anything else replaces the attribute.
func (a attributes) mergeInto(s *session.Session) error {
	for name, patch := range a {
		if isNull(patch) {
			s.Delete(name)
			continue
		}
		var target json.RawMessage
		if old, ok := s.Get(name); ok && old.Kind == proto.JSON {
			target = old.Data
		}
		merged, err := merge(target, patch, maxPatchDepth)
		if err != nil {
			return err
		}
		s.Set(name, session.JSON(merged))
	}
	return nil
}

// merge implements RFC 7396, section 2. It operates on raw JSON to preserve numbers exactly. A nil target means that
// there is no existing value, and depth is the remaining nesting budget.
func merge(target, patch json.RawMessage, depth int) (json.RawMessage, error) {
	if !isObject(patch) {
		return patch, nil
	}
	if depth == 0 {
		return nil, fmt.Errorf("%w: a merge patch may nest objects %d deep; replace the attributes by PUT instead",
			session.ErrInvalid, maxPatchDepth)
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal(patch, &members); err != nil {
		return nil, err
	}
	merged := map[string]json.RawMessage{}
	if isObject(target) {
		if err := json.Unmarshal(target, &merged); err != nil {
			return nil, err
		}
	}
	for name, member := range members {
		if isNull(member) {
			delete(merged, name)
			continue
		}
		value, err := merge(merged[name], member, depth-1)
		if err != nil {
			return nil, err
		}
		merged[name] = value
	}
	return encodeJSON(merged)
}

func isNull(text json.RawMessage) bool { return string(bytes.TrimSpace(text)) == "null" }

func isObject(text json.RawMessage) bool {
	text = bytes.TrimSpace(text)
	return len(text) > 0 && text[0] == '{'
}
