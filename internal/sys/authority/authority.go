// Package authority parses the host and port that a request is for. All listeners use it, so that one host has the same
// text everywhere: in the lookup of tenants, in the keys of cached responses and in requests to origins.
package authority

import (
	"errors"
	"net/netip"
	"strconv"
	"strings"
)

// maxNameBytes is the longest name that DNS knows, without the final dot.
const maxNameBytes = 253

// ErrInvalid is returned for a text that is not a host with an optional port.
var ErrInvalid = errors.New("use a host such as shop.example or [2001:db8::1], with or without a port")

// Parse checks the Host field or the :authority of a request, which is a host with an optional port. It returns the
// text in lower case and without the final dot of a name, so that equal hosts give equal strings. An empty text stays
// empty, because HTTP/1.0 allows requests without a host. Parse allocates memory only if it has to change the text.
// Browsers already send the right form.
func Parse(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if text[0] == '[' {
		return parseIPv6(text)
	}
	end, labelBytes, upper := 0, 0, false
	for ; end < len(text) && text[end] != ':'; end++ {
		switch signs[text[end]] {
		case 0:
			return "", ErrInvalid
		case '.':
			if labelBytes == 0 {
				return "", ErrInvalid
			}
			labelBytes = 0
			continue
		case 'A':
			upper = true
		}
		labelBytes++
	}
	name, port := text[:end], text[end:]
	if labelBytes == 0 {
		name = strings.TrimSuffix(name, ".")
	}
	switch {
	case name == "" || len(name) > maxNameBytes || !isPort(port):
		return "", ErrInvalid
	case len(name) == end && !upper:
		return text, nil
	default:
		return strings.ToLower(name) + port, nil
	}
}

// signs has the kind of each byte in a host name: '.' for a dot, 'A' for a capital letter, 'a' for all other allowed
// characters. Zero means that the byte is not allowed.
var signs = func() (kinds [256]byte) {
	kinds['.'] = '.'
	for _, c := range "ABCDEFGHIJKLMNOPQRSTUVWXYZ" {
		kinds[c], kinds[c-'A'+'a'] = 'A', 'a'
	}
	for _, c := range "0123456789-_" { // DNS host names have no underscore, but names of machines often do
		kinds[c] = 'a'
	}
	return kinds
}()

// parseIPv6 reads an address in brackets, and a port.
func parseIPv6(text string) (string, error) {
	inside, port, closed := strings.Cut(text[1:], "]")
	ip, err := netip.ParseAddr(inside)
	if !closed || err != nil || !ip.Is6() || ip.Zone() != "" || !isPort(port) {
		return "", ErrInvalid
	}
	var space [64]byte
	if canonical := ip.AppendTo(space[:0]); string(canonical) != inside {
		return "[" + string(canonical) + "]" + port, nil
	}
	return text, nil
}

// isPort reports whether the text is empty, or a colon and a port number. Leading zeros are not allowed, so that each
// port has only one text.
func isPort(text string) bool {
	if text == "" {
		return true
	}
	_, err := strconv.ParseUint(text[1:], 10, 16)
	return err == nil && text[0] == ':' && text[1] != '0'
}

// Name returns only the host from a result of [Parse]. It removes the port and the brackets of an IPv6 address.
func Name(parsed string) string {
	if inside, ok := strings.CutPrefix(parsed, "["); ok {
		name, _, _ := strings.Cut(inside, "]")
		return name
	}
	name, _, _ := strings.Cut(parsed, ":")
	return name
}
