package redis

import "slices"

// maxPairs bounds the cost of LCS, which is the product of the two string lengths.
const maxPairs = 4 << 20

// lcs replies with the longest common subsequence of two strings.
func lcs(c *call) {
	a, b := c.text(c.args[0]), c.text(c.args[1])
	if c.err == errWrongType {
		c.err = errorReply("ERR The specified keys must contain string values")
	}
	var onlyLength, ranges, withLengths bool
	var shortest int64 // omit shorter ranges
	for options := c.args[2:]; len(options) > 0; options = options[1:] {
		switch o := options[0]; {
		case is(o, "len"):
			onlyLength = true
		case is(o, "idx"):
			ranges = true
		case is(o, "withmatchlen"):
			withLengths = true
		case is(o, "minmatchlen") && len(options) > 1:
			shortest, options = c.integer(options[1]), options[1:]
		default:
			c.fail(errSyntax)
		}
	}
	if onlyLength && ranges {
		c.failf("ERR If you want both the length and indexes, please just use IDX.")
	}
	if (len(a)+1)*(len(b)+1) > maxPairs {
		c.failf("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")
	}
	if c.err != nil {
		return
	}
	switch common, matches := commonSubsequence(a, b); {
	case onlyLength:
		c.out.count(len(common))
	case ranges:
		var shown []any
		for _, m := range matches {
			entry := []any{[]any{m.a, m.a + m.length - 1}, []any{m.b, m.b + m.length - 1}}
			if withLengths {
				entry = append(entry, m.length)
			}
			if int64(m.length) >= shortest {
				shown = append(shown, entry)
			}
		}
		c.out.dictionary("matches", shown, "len", len(common))
	default:
		c.out.bulk(common)
	}
}

// match is a common substring and its offset in each string.
type match struct{ a, b, length int }

// commonSubsequence returns the longest common subsequence of a and b, and its contiguous matches in reverse order.
func commonSubsequence(a, b []byte) (common []byte, matches []match) {
	width := len(b) + 1
	best := make([]uint32, (len(a)+1)*width) // LCS length of a[:i] and b[:j]
	for i := range a {
		for j := range b {
			if a[i] == b[j] {
				best[(i+1)*width+j+1] = best[i*width+j] + 1
			} else {
				best[(i+1)*width+j+1] = max(best[i*width+j+1], best[(i+1)*width+j])
			}
		}
	}
	for i, j := len(a), len(b); i > 0 && j > 0; {
		switch {
		case a[i-1] == b[j-1]:
			i, j = i-1, j-1
			common = append(common, a[i])
			if last := len(matches) - 1; last >= 0 && matches[last].a == i+1 && matches[last].b == j+1 {
				matches[last] = match{i, j, matches[last].length + 1}
			} else {
				matches = append(matches, match{i, j, 1})
			}
		case best[(i-1)*width+j] > best[i*width+j-1]:
			i--
		default:
			j--
		}
	}
	slices.Reverse(common)
	return common, matches
}
