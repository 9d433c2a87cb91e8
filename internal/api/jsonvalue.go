package api

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// jsonValue is a value in a valid JSON text. It knows where its nested objects end, so a walk takes linear time.
// With gjson alone, each level would scan all deeper levels again. The zero value stands for a missing value.
type jsonValue struct {
	raw    string
	offset int    // of raw in the text
	spans  []span // of the text's objects and arrays, other than those in arrays; sorted by start
}

type span struct{ start, end int32 }

// parseValue indexes a valid JSON text.
func parseValue(text []byte) jsonValue {
	v := jsonValue{raw: strings.TrimSpace(string(text))}
	var open []int // indexes in v.spans
	arrays, inString := 0, false
	for i := 0; i < len(v.raw); i++ {
		switch c := v.raw[i]; {
		case c == '"':
			inString = !inString
		case c == '\\':
			i++
		case inString:
		case c == '{', c == '[':
			if arrays == 0 {
				open = append(open, len(v.spans))
				v.spans = append(v.spans, span{int32(i), int32(len(v.raw))})
			}
			if c == '[' {
				arrays++
			}
		case c == '}', c == ']':
			if c == ']' {
				arrays--
			}
			if arrays == 0 && len(open) > 0 {
				v.spans[open[len(open)-1]].end = int32(i + 1)
				open = open[:len(open)-1]
			}
		}
	}
	return v
}

func (v jsonValue) isObject() bool { return strings.HasPrefix(v.raw, "{") }

// members iterates over the names and values in v. There are none unless it is an object.
func (v jsonValue) members(yield func(name gjson.Result, value jsonValue) bool) {
	if !v.isObject() {
		return
	}
	skip := func(text string) string { return strings.TrimLeft(text, ",: \t\r\n") }
	for rest := skip(v.raw[1:]); strings.HasPrefix(rest, `"`); {
		name := gjson.Parse(rest)
		rest = skip(rest[len(name.Raw):])
		value := v.at(len(v.raw) - len(rest))
		if !yield(name, value) {
			return
		}
		rest = skip(rest[len(value.raw):])
	}
}

// at returns the value that starts at v.raw[start].
func (v jsonValue) at(start int) jsonValue {
	value := jsonValue{offset: v.offset + start, spans: v.spans}
	byStart := func(s span, offset int) int { return cmp.Compare(int(s.start), offset) }
	if i, found := slices.BinarySearchFunc(v.spans, value.offset, byStart); found {
		value.raw = v.raw[start : int(v.spans[i].end)-v.offset]
	} else {
		value.raw = gjson.Parse(v.raw[start:]).Raw
	}
	return value
}
