// Package authority parses and normalizes the host and port of a request. All listeners use it, so that a host has one
// canonical form in tenant lookups, cache keys and origin requests.
package authority

import (
	"errors"
	"net/netip"
	"strconv"
	"strings"
)

// maxNameBytes is the maximum length of a DNS name, excluding the trailing dot.
const maxNameBytes = 253

// ErrInvalid is returned for input that is not a host with an optional port.
var ErrInvalid = errors.New("use a host such as shop.example or [2001:db8::1], with or without a port")

// Parse validates a Host header or :authority pseudo-header, and normalizes it to lower case without a trailing dot.
// Empty input is valid, because HTTP/1.0 allows requests without a host. Parse allocates only if the input is not
// already canonical, as it is from browsers.
func Parse(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if text[0] == '[' {
		return parseIPv6(text)
	}
	end, labelBytes, upper := 0, 0, false
	for ; end < len(text) && text[end] != ':'; end++ {
		switch byteClasses[text[end]] {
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

// byteClasses classifies the bytes of a host name: '.' for a dot, 'A' for an upper-case letter, 'a' for any other valid
// character, and zero for an invalid one.
var byteClasses = func() (kinds [256]byte) {
	kinds['.'] = '.'
	for _, c := range "ABCDEFGHIJKLMNOPQRSTUVWXYZ" {
		kinds[c], kinds[c-'A'+'a'] = 'A', 'a'
	}
	for _, c := range "0123456789-_" { // underscores are invalid in DNS host names, but common in machine names
		kinds[c] = 'a'
	}
	return kinds
}()

// parseIPv6 parses a bracketed address with an optional port.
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

// isPort reports whether text is empty, or a colon followed by a port number. Leading zeros are rejected, so that each
// port has a single spelling.
func isPort(text string) bool {
	if text == "" {
		return true
	}
	_, err := strconv.ParseUint(text[1:], 10, 16)
	return err == nil && text[0] == ':' && text[1] != '0'
}

// Name returns the host of a [Parse] result, without the port or IPv6 brackets.
func Name(parsed string) string {
	if inside, ok := strings.CutPrefix(parsed, "["); ok {
		name, _, _ := strings.Cut(inside, "]")
		return name
	}
	name, _, _ := strings.Cut(parsed, ":")
	return name
}
