package tenant

import (
	"fmt"
	"net/netip"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"klatch/internal/sys/authority"
)

// wildcard is the start of a host such as *.example.com. This host matches a.example.com, but not a.b.example.com.
const wildcard = "*."

// names converts international names to the form that DNS and browsers use. It allows underscores, because some machines have
// names with underscores.
var names = idna.New(idna.MapForLookup(), idna.BidiRule(), idna.StrictDomainName(false), idna.VerifyDNSLength(true))

// ParseHost parses a host in the definition of a tenant. text is a name, a wildcard such as *.example.com, or an IP address.
// ParseHost returns the same form as authority.Name does for requests: lower case, and international names as A-labels (RFC
// 5891). It removes a port and a final dot.
func ParseHost(text string) (string, error) {
	host, isWildcard := strings.CutPrefix(text, wildcard)
	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
		host = "[" + host + "]"
	}
	parsed, err := names.ToASCII(host)
	if !utf8.ValidString(host) { // package idna would convert it to a name that no browser can send
		err = ErrInvalid
	}
	if err == nil {
		parsed, err = authority.Parse(parsed)
	}
	name := authority.Name(parsed)
	_, notIP := netip.ParseAddr(name)
	if err != nil || name == "" || isWildcard && notIP == nil {
		return "", fmt.Errorf("%w: host %.80q is neither a name, such as shop.example.com or *.example.com, nor an IP address", ErrInvalid, text)
	}
	if isWildcard {
		name = wildcard + name
	}
	return name, nil
}
