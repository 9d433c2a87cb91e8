package resp

import (
	"encoding/hex"
)

// splitLine splits a line into space-separated, optionally quoted arguments, as redis-cli does. It returns false if a
// quote is unterminated or a closing quote does not end its argument.
func splitLine(dst [][]byte, line []byte) ([][]byte, bool) {
	for {
		for len(line) > 0 && isSpace(line[0]) {
			line = line[1:]
		}
		if len(line) == 0 {
			return dst, true
		}
		var argument []byte
		var ok bool
		if argument, line, ok = cutArgument(line); !ok {
			return nil, false
		}
		dst = append(dst, argument)
	}
}

// cutArgument returns the first argument of a line and the rest of the line.
func cutArgument(line []byte) (argument, rest []byte, ok bool) {
	argument = []byte{}
	for i, c := range line {
		switch {
		case isSpace(c):
			return argument, line[i:], true
		case c == '"', c == '\'':
			argument, rest, ok = unquote(argument, line[i+1:], c)
			return argument, rest, ok && (len(rest) == 0 || isSpace(rest[0]))
		}
		argument = append(argument, c)
	}
	return argument, nil, true
}

// escapes lists the backslash escapes recognized in double quotes. Any other escaped character stands for itself.
var escapes = map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', 'b': '\b', 'a': '\a'}

// unquote appends text up to the closing quote to dst. It returns false if the quote is unterminated.
func unquote(dst, text []byte, quote byte) (argument, rest []byte, ok bool) {
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case c == quote:
			return dst, text[i+1:], true
		case c == '\\' && i+1 < len(text) && (quote == '"' || text[i+1] == '\''):
			i++
			c = text[i]
			if made, special := escapes[c]; special && quote == '"' {
				c = made
			} else if c == 'x' && quote == '"' && i+2 < len(text) {
				if value, err := hex.DecodeString(string(text[i+1 : i+3])); err == nil {
					c, i = value[0], i+2
				}
			}
		}
		dst = append(dst, c)
	}
	return nil, nil, false
}

func isSpace(c byte) bool { return c == ' ' || c >= '\t' && c <= '\r' || c == 0 }
