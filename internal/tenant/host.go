package tenant

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"klatch/internal/listener/authority"
)

// wildcard is the prefix of a host such as *.example.com, which matches a.example.com but not a.b.example.com.
const wildcard = "*."

// names converts internationalized names to ASCII. It allows underscores, which occur in some real host names.
// It lacks idna.VerifyDNSLength, which refuses a trailing dot with the Unicode tables of Go 1.27.
var names = idna.New(idna.MapForLookup(), idna.BidiRule(), idna.StrictDomainName(false))

// longLabel matches a label of more than the 63 bytes that DNS allows.
var longLabel = regexp.MustCompile(`[^.]{64}`)

// ParseHost parses a tenant's host: a name, a wildcard such as *.example.com, or an IP address. It normalizes the host
// as authority.Name does for requests: lower case, with A-labels (RFC 5891), and without a port or trailing dot.
func ParseHost(text string) (string, error) {
	host, isWildcard := strings.CutPrefix(text, wildcard)
	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
		host = "[" + host + "]"
	}
	parsed, err := names.ToASCII(host)
	if !utf8.ValidString(host) { // idna would convert it to a name that no browser can send
		err = ErrInvalid
	}
	if err == nil {
		parsed, err = authority.Parse(parsed)
	}
	name := authority.Name(parsed)
	_, notIP := netip.ParseAddr(name)
	if err != nil || name == "" || longLabel.MatchString(name) || (isWildcard && notIP == nil) {
		return "", fmt.Errorf(
			"%w: host %.80q is neither a name, such as shop.example.com or *.example.com, nor an IP address",
			ErrInvalid, text)
	}
	if isWildcard {
		name = wildcard + name
	}
	return name, nil
}
