package api

import (
	"bytes"
	"encoding/json"
	"fmt"

	"klatch/internal/session"
	"klatch/proto"
)

// mergePatch is a JSON merge patch (RFC 7396) of a session's attributes.
type mergePatch map[string]json.RawMessage

// UnmarshalJSON implements json.Unmarshaler.
func (p *mergePatch) UnmarshalJSON(text []byte) error {
	return unmarshalNamed(text, (*map[string]json.RawMessage)(p))
}

// maxPatchDepth limits how deep objects may be nested in a patch. At each level, all levels below are decoded again. So without a
// limit, a small request could keep a node busy.
const maxPatchDepth = 64

// applyTo patches the attributes of s:
//   - If the patch is null, it removes the attribute.
//   - If the patch and the attribute are objects, it merges the patch into the attribute.
//   - Otherwise the patch replaces the attribute.
func (p mergePatch) applyTo(s *session.Session) error {
	for name, patch := range p {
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

// merge implements RFC 7396, section 2. It works on JSON text, so numbers keep their exact form. target is nil if there is no
// value yet. depth is how many more levels the patch may have.
func merge(target, patch json.RawMessage, depth int) (json.RawMessage, error) {
	if !isObject(patch) {
		return patch, nil
	}
	if depth == 0 {
		return nil, fmt.Errorf("%w: a merge patch may nest objects %d deep; replace the attributes by PUT instead", session.ErrInvalid, maxPatchDepth)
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
