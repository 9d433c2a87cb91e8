package main

import (
	"bytes"
	"encoding/json"
)

// maxGrowth limits the indentation that indentJSON adds, as a multiple of its input. Indentation grows with the square
// of the nesting depth: 18 kB of brackets would take 160 MB.
const maxGrowth = 8

// indentJSON returns JSON with one element per line. It returns text itself if that is invalid, or is nested so
// deeply that the result would be many times as large.
func indentJSON(text []byte) []byte {
	var indented bytes.Buffer
	if indentation(text) > maxGrowth*int64(len(text))+4096 || json.Indent(&indented, text, "", "  ") != nil {
		return text
	}
	return indented.Bytes()
}

// indentation returns an upper bound of the bytes that begin the lines of the indented text.
func indentation(text []byte) (total int64) {
	depth, inString := int64(0), false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == '[' || c == '{':
			depth++
			total += 1 + 2*depth
		case c == ']' || c == '}':
			depth = max(depth-1, 0)
			total += 1 + 2*depth
		case c == ',':
			total += 1 + 2*depth
		}
	}
	return total
}
