package redis

import "slices"

// maxPairs bounds the cost of LCS, which is the product of the two string lengths.
const maxPairs = 4 << 20

// lcsOptions holds the options that follow LCS key1 key2.
type lcsOptions struct {
	length, ranges, lengths bool
	shortest                int64 // omit shorter ranges
}

func parseLCSOptions(args [][]byte) (o lcsOptions, err error) {
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case is(a, "len"):
			o.length = true
		case is(a, "idx"):
			o.ranges = true
		case is(a, "withmatchlen"):
			o.lengths = true
		case is(a, "minmatchlen") && i+1 < len(args):
			i++
			if o.shortest, err = integer(args[i]); err != nil {
				return o, err
			}
		default:
			return o, errSyntax
		}
	}
	if o.length && o.ranges {
		return o, errorReply("ERR If you want both the length and indexes, please just use IDX.")
	}
	return o, nil
}

// lcs replies with the longest common subsequence of two strings.
func lcs(c *call) error {
	var texts [2][]byte
	var err error
	for i := range texts {
		if texts[i], err = c.text(c.args[i]); err == errWrongType {
			return errorReply("ERR The specified keys must contain string values")
		} else if err != nil {
			return err
		}
	}
	o, err := parseLCSOptions(c.args[2:])
	if err != nil {
		return err
	}
	if (len(texts[0])+1)*(len(texts[1])+1) > maxPairs {
		return errorReply("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")
	}
	common, matches := commonSubsequence(texts[0], texts[1])
	switch {
	case o.length:
		c.out.integer(int64(len(common)))
	case o.ranges:
		c.out.matches(matches, len(common), o)
	default:
		c.out.bulk(common)
	}
	return nil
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

func (r *reply) matches(all []match, total int, o lcsOptions) {
	all = slices.DeleteFunc(all, func(m match) bool { return int64(m.length) < o.shortest })
	r.mapping(2)
	r.text("matches")
	r.array(len(all))
	for _, m := range all {
		if o.lengths {
			r.array(3)
		} else {
			r.array(2)
		}
		for _, begin := range []int{m.a, m.b} {
			r.array(2)
			r.integer(int64(begin))
			r.integer(int64(begin + m.length - 1))
		}
		if o.lengths {
			r.integer(int64(m.length))
		}
	}
	r.text("len")
	r.integer(int64(total))
}
