//go:build e2e

package redis

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// reply is a parsed RESP reply.
type reply struct {
	kind  byte    // type byte, such as $
	text  string  // rest of the first line, plus the payload of a bulk string
	parts []reply // elements of an array, set or map
}

func readReply(r *bufio.Reader) (reply, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	if len(line) < 3 || !strings.HasSuffix(line, "\r\n") {
		return reply{}, fmt.Errorf("malformed reply line %q", line)
	}
	made := reply{kind: line[0], text: line[1 : len(line)-2]}
	switch made.kind {
	case '+', '-', ':', '_', '#', ',', '(':
		return made, nil
	case '$', '=', '*', '~', '%', '>':
	default:
		return reply{}, fmt.Errorf("malformed reply line %q", line)
	}
	n, err := strconv.Atoi(made.text)
	if err != nil || n < 0 {
		return made, err
	}
	if made.kind == '$' || made.kind == '=' {
		text := make([]byte, n+2)
		_, err = io.ReadFull(r, text)
		made.text += "\r\n" + string(text)
		return made, err
	}
	if made.kind == '%' {
		n *= 2
	}
	for range n {
		part, err := readReply(r)
		if err != nil {
			return made, err
		}
		made.parts = append(made.parts, part)
	}
	return made, nil
}

// String returns a readable form of the reply.
func (r reply) String() string {
	if len(r.parts) == 0 {
		return strings.Trim(strconv.Quote(string(r.kind)+r.text), `"`)
	}
	parts := make([]string, len(r.parts))
	for i, p := range r.parts {
		parts[i] = p.String()
	}
	return string(r.kind) + r.text + "[" + strings.Join(parts, " ") + "]"
}

func (r reply) equal(other reply) bool {
	return r.kind == other.kind && r.text == other.text && slices.EqualFunc(r.parts, other.parts, reply.equal)
}

// sorted returns the reply with all arrays sorted recursively.
func (r reply) sorted() reply {
	r.parts = slices.Clone(r.parts)
	for i, p := range r.parts {
		r.parts[i] = p.sorted()
	}
	slices.SortFunc(r.parts, func(a, b reply) int { return strings.Compare(a.String(), b.String()) })
	return r
}
