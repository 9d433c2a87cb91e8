package httpcache

import (
	"strings"
	"time"
)

// dateLayouts are the formats of RFC 9110, section 5.6.7, without the zone.
var dateLayouts = [...]struct {
	layout string
	zoned  bool
}{
	{"Mon, 02 Jan 2006 15:04:05", true},
	{"Monday, 02-Jan-06 15:04:05", true},
	{"Mon Jan _2 15:04:05 2006", false},
	{"Mon Jan 02 15:04:05 2006", false},
}

// parseDate parses the first line of a date field, ignoring case (RFC 9111, section 4.2). It returns the zero time if
// the field is missing or invalid. Unlike [net/http.ParseTime], it rejects zones other than GMT, extra spaces,
// one-digit hours and fractions of seconds. It does not allocate for a valid date in the preferred format.
func parseDate(lines []string) time.Time {
	if len(lines) == 0 {
		return time.Time{}
	}
	const zone = " GMT"
	text := trim(lines[0])
	zoned := len(text) > len(zone) && strings.EqualFold(text[len(text)-len(zone):], zone)
	if zoned {
		text = text[:len(text)-len(zone)]
	}
	for _, format := range dateLayouts {
		if format.zoned != zoned {
			continue
		}
		at, err := time.Parse(format.layout, text)
		if err != nil {
			continue
		}
		var space [32]byte
		if strings.EqualFold(afterWeekday(string(at.AppendFormat(space[:0], format.layout))), afterWeekday(text)) {
			return at
		}
	}
	return time.Time{}
}

// afterWeekday drops the redundant first word of a date, which need not agree with the rest.
func afterWeekday(date string) string {
	_, rest, _ := strings.Cut(date, " ")
	return rest
}
