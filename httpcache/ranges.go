package httpcache

import (
	"strconv"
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
	return "bytes " + strconv.FormatInt(s.first, 10) + "-" + strconv.FormatInt(s.end-1, 10) + "/" +
		strconv.FormatInt(size, 10)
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
		if requested++; !ok || requested > maxRanges {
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
	if !ok || from == "" && to == "" {
		return span{}, false
	}
	if from == "" {
		length, ok := parseDigits(to, maxPosition)
		return span{first: size - min(length, size), end: size}, ok
	}
	first, ok := parseDigits(from, maxPosition)
	if !ok {
		return span{}, false
	}
	end := size
	if to != "" {
		last, ok := parseDigits(to, maxPosition)
		if !ok || last < first {
			return span{}, false
		}
		end = min(last+1, size)
	}
	return span{first: first, end: end}, true
}
