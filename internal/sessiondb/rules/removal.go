package rules

import (
	"strings"

	"github.com/tidwall/gjson"

	"klatch/proto"
)

// This file recognizes removals. A removal deletes an attribute or a member of a JSON object, or sets it to null or
// false. Many applications log out that way, with "delete session.passport.user" or "authenticated = false". So a save
// must not undo a removal, and a removal must not be lost silently.

// These limits bound the time and memory of a comparison. Beyond them, any change counts as a removal.
const (
	maxRemovalDepth   = 8
	maxRemovalMembers = 1000
)

// undoesRemoval reports whether the request would restore something that its snapshot had, and that latest lacks.
func (c *comparison) undoesRemoval(latest proto.Attributes) bool {
	return c.anyRemovedButKept(c.changed, latest, c.own)
}

// removesStored reports whether the request has removed something that is still stored.
func (c *comparison) removesStored() bool {
	return c.anyRemovedButKept(c.modified, c.own, c.latest().Attributes)
}

// anyRemovedButKept applies removedButKept to the named attributes of the snapshot.
func (c *comparison) anyRemovedButKept(names map[string]bool, remover, keeper proto.Attributes) bool {
	return first(names, func(name string) bool {
		return removedButKept(c.text(c.Attributes, name), c.text(remover, name), c.text(keeper, name), 0)
	}) != nil
}

// text returns an attribute as JSON, or "" if it is absent. An opaque value is just present, and has no members.
func (c *comparison) text(attributes proto.Attributes, name string) string {
	value, exists := attributes.Get(name)
	if !exists {
		return ""
	}
	if c.Reads.ToJSON != nil {
		value = c.Reads.ToJSON(value)
	}
	if value.Kind != proto.JSON {
		return "true"
	}
	return string(value.Data)
}

// removedButKept reports whether one request has removed a part of the value before that another still has. remover and
// keeper are their results. All three are compact JSON, or empty for an absent value.
func removedButKept(before, remover, keeper string, depth int) bool {
	switch {
	case before == "" || remover == before || remover == keeper || isVoid(keeper):
		return false
	case isVoid(remover):
		return true
	case !strings.HasPrefix(before, "{") || !strings.HasPrefix(keeper, "{"):
		return false
	}
	left, kept := membersOf(remover), membersOf(keeper)
	if depth == maxRemovalDepth || max(len(left), len(kept)) > maxRemovalMembers {
		return true
	}
	for name, value := range gjson.Parse(before).ForEach {
		if removedButKept(value.Raw, left[name.Str], kept[name.Str], depth+1) {
			return true
		}
		delete(kept, name.Str) // a repeated name must not multiply the work
	}
	return false
}

func isVoid(text string) bool { return text == "" || text == "null" || text == "false" }

// membersOf returns the members of a JSON object, and none for another value. It stops once it has too many.
func membersOf(text string) map[string]string {
	if !strings.HasPrefix(text, "{") {
		return nil
	}
	members := map[string]string{}
	for name, value := range gjson.Parse(text).ForEach {
		members[name.Str] = value.Raw
		if len(members) > maxRemovalMembers {
			break
		}
	}
	return members
}
