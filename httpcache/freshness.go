package httpcache

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// initialAge returns the corrected_initial_age of RFC 9111, section 4.2.3. The receive time is truncated to match
// Date's one-second resolution; otherwise a new response could appear up to a second old.
func initialAge(header http.Header, date, requested, received time.Time) time.Duration {
	apparent := received.Truncate(time.Second).Sub(date)
	age, ok := parseAge(header["Age"])
	if !ok {
		return longest
	}
	return max(0, apparent, age+received.Sub(requested))
}

// parseAge parses the Age field. It returns false if the field is invalid, in which case the response is treated as
// stale (RFC 9111, section 4.2.1). Section 5.1 is more lenient (use the first number, ignore anything else), but a
// cache that sends an invalid Age may have held the response for a long time.
func parseAge(lines []string) (time.Duration, bool) {
	switch len(lines) {
	case 0:
		return 0, true
	case 1:
		return parseSeconds(trim(lines[0]))
	}
	return 0, false
}

// lifetime returns the freshness lifetime (RFC 9111, section 4.2.1).
func (p *Policy) lifetime(c control, status int, header http.Header, date time.Time) time.Duration {
	if c.maxAge != absent {
		return c.maxAge
	}
	if expires := header["Expires"]; len(expires) > 0 && !c.targeted {
		at, err := http.ParseTime(expires[0])
		if err != nil {
			return 0 // an invalid date such as "0" means already expired (RFC 9111, section 5.3)
		}
		return max(0, at.Sub(date))
	}
	if c.public || heuristic(status) {
		return p.guess(header, date)
	}
	return 0
}

// guess returns a heuristic lifetime: 10% of the time since Last-Modified, or the configured default (RFC 9111, section
// 4.2.2).
func (p *Policy) guess(header http.Header, date time.Time) time.Duration {
	modified, err := http.ParseTime(header.Get("Last-Modified"))
	if err != nil {
		return p.opts.DefaultLifetime
	}
	return min(max(0, date.Sub(modified)/10), p.opts.MaxHeuristic)
}

// heuristic reports whether status is heuristically cacheable (RFC 9110, section 15.1).
func heuristic(status int) bool {
	return slices.Contains([]int{200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501}, status)
}

// understood reports whether the cache understands status in the sense of must-understand (RFC 9111, section 5.2.2.3).
// That covers every final status in RFC 9110 except 206 and 304, which are never stored.
func understood(status int) bool {
	return http.StatusText(status) != "" && status >= 200 && status != 206 && status != 304
}

// parseDate parses the first line of a date field. It returns the zero time if the field is missing or invalid.
func parseDate(lines []string) time.Time {
	if len(lines) == 0 {
		return time.Time{}
	}
	at, err := http.ParseTime(strings.TrimSpace(lines[0]))
	if err != nil {
		return time.Time{}
	}
	return at
}
