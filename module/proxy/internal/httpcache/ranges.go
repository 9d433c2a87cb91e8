package httpcache

import (
	"fmt"
	"strings"
)

const (
	// maxRanges limits the ranges per request. Beyond it, the whole body is sent (RFC 9110, section 14.2).
	maxRanges = 32
	// maxPosition caps byte offsets. It exceeds the length of any body.
	maxPosition = 1 << 56
)

// span is the half-open byte range [first, end).
type span struct{ first, end int64 }

// contentRange returns the value of Content-Range (RFC 9110, section 14.4).
func (s span) contentRange(size int64) string {
	return fmt.Sprintf("bytes %d-%d/%d", s.first, s.end-1, size)
}

// parseRange parses a Range field and clamps the ranges to size. If none is satisfiable, it returns no spans and true.
// It returns false if the field must be ignored (RFC 9110, section 14.2): it is malformed, has an unknown unit or too
// many ranges, or requests more bytes in total than the body has.
func parseRange(field string, size int64) ([]span, bool) {
	unit, set, ok := strings.Cut(field, "=")
	if !ok || !strings.EqualFold(trim(unit), "bytes") {
		return nil, false
	}
	var found []span
	var total int64
	requested := 0
	for spec := range members([]string{set}) {
		s, ok := parseSpan(spec, size)
		requested++
		if !ok || requested > maxRanges {
			return nil, false
		}
		if s.first < s.end {
			found = append(found, s)
			total += s.end - s.first
		}
	}
	return found, requested > 0 && (total <= size || len(found) == 1)
}

// parseSpan parses one range: first-last, first- or -length. An unsatisfiable range yields an empty span.
func parseSpan(spec string, size int64) (span, bool) {
	from, to, ok := strings.Cut(spec, "-")
	first, firstOK := parseDigits(from, maxPosition)
	last, lastOK := parseDigits(to, maxPosition)
	switch {
	case from == "":
		return span{max(size-last, 0), size}, lastOK
	case to == "":
		return span{first, size}, ok && firstOK
	default:
		return span{first, min(last+1, size)}, firstOK && lastOK && first <= last
	}
}
