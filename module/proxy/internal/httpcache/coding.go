package httpcache

import (
	"net/http"
	"strings"
)

// OriginCoding returns the Accept-Encoding to send in a request whose response may be stored: "gzip" if the
// client's allows that (RFC 9110, section 12.5.3), and otherwise "identity". A response therefore has two variants
// at most, however clients spell the field. OriginCoding does not allocate.
func OriginCoding(lines []string) string {
	if len(lines) == 1 {
		switch lines[0] {
		case "gzip, deflate, br, zstd", "gzip, deflate, br", "gzip, deflate", "gzip": // fast path for browsers
			return "gzip"
		}
	}
	const unlisted = -1
	gzip, identity, others := unlisted, unlisted, 0
	for member := range members(lines) {
		name, parameter, _ := strings.Cut(member, ";")
		switch name := trim(name); {
		case name == "*":
			others = parseWeight(parameter)
		case strings.EqualFold(name, "identity"):
			identity = parseWeight(parameter)
		case gzip != 0 && (strings.EqualFold(name, "gzip") || strings.EqualFold(name, "x-gzip")): // a refusal is final
			gzip = parseWeight(parameter)
		}
	}
	if gzip == unlisted {
		gzip = others
	}
	if gzip > 0 && gzip >= identity {
		return "gzip"
	}
	return "identity"
}

func acceptsGzip(request http.Header) bool { return OriginCoding(request["Accept-Encoding"]) == "gzip" }

// parseWeight converts a parameter such as q=0.5 to thousandths. It returns 1000 for "", and 0 if it is malformed.
func parseWeight(parameter string) int {
	parameter = trim(parameter)
	if parameter == "" {
		return 1000
	}
	name, value, _ := strings.Cut(parameter, "=")
	whole, fraction, _ := strings.Cut(trim(value), ".")
	units, unitsOK := parseDigits(whole, 1)
	fraction = fraction[:min(len(fraction), 3)]
	rest, restOK := parseDigits(fraction, 999)
	if !strings.EqualFold(trim(name), "q") || !unitsOK || !restOK && fraction != "" {
		return 0
	}
	for range 3 - len(fraction) {
		rest *= 10
	}
	return int(min(1000*units+rest, 1000))
}
