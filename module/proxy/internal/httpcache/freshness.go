package httpcache

import (
	"net/http"
	"slices"
	"time"
)

// initialAge returns the corrected_initial_age of RFC 9111, section 4.2.3. The receive time is truncated to match
// Date's one-second resolution; otherwise a new response could appear up to a second old.
func initialAge(header http.Header, date, requested, received time.Time) time.Duration {
	apparent := received.Truncate(time.Second).Sub(date)
	return max(0, apparent, parseAge(header["Age"])+received.Sub(requested))
}

// parseAge returns the first member of the Age field, or 0 if it is missing or invalid (RFC 9111, section 5.1).
func parseAge(lines []string) time.Duration {
	for first := range members(lines) {
		age, _ := parseSeconds(first)
		return age
	}
	return 0
}

// freshnessLifetime returns the freshness lifetime (RFC 9111, section 4.2.1).
func freshnessLifetime(c control, status int, header http.Header, date time.Time) time.Duration {
	if c.maxAge != absent {
		return c.maxAge
	}
	if expires := original(header, "Expires"); len(expires) > 0 && !c.targeted {
		at := parseDate(expires)
		if at.IsZero() {
			return 0 // an invalid date such as "0" means already expired (RFC 9111, section 5.3)
		}
		return max(0, at.Sub(date))
	}
	if c.public || Heuristic(status) {
		return guess(header, date)
	}
	return 0
}

// maxHeuristic caps a heuristic lifetime.
const maxHeuristic = 24 * time.Hour

// guess returns a heuristic lifetime: 10% of the time since Last-Modified, or 0 without it (RFC 9111, section 4.2.2).
func guess(header http.Header, date time.Time) time.Duration {
	modified := parseDate(header["Last-Modified"])
	if modified.IsZero() {
		return 0
	}
	return min(max(0, date.Sub(modified)/10), maxHeuristic)
}

// Heuristic reports whether status is heuristically cacheable (RFC 9110, section 15.1).
func Heuristic(status int) bool {
	return slices.Contains([]int{200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501}, status)
}

// understood reports whether the cache understands status in the sense of must-understand (RFC 9111, section 5.2.2.3).
// That covers every final status in RFC 9110 except 206 and 304, which are never stored.
func understood(status int) bool {
	return http.StatusText(status) != "" && status >= 200 && status != 206 && status != 304
}
