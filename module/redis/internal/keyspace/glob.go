package keyspace

import "context"

// Match reports whether text matches a SCAN or KEYS glob pattern, which supports *, ?, [a-z], [^a] and backslash
// escapes. It runs in O(len(pattern) * len(text)).
func Match(pattern, text []byte) bool { return MatchContext(context.Background(), pattern, text) }

// MatchContext is like Match, for an untrusted pattern. It may give up and return false once ctx is done.
func MatchContext(ctx context.Context, pattern, text []byte) bool {
	star, retry := -1, 0 // backtrack point: on a mismatch, the last star consumes one more byte
	for p, t := 0, 0; t < len(text) || p < len(pattern); {
		if p < len(pattern) {
			if pattern[p] == '*' {
				if p == len(pattern)-1 {
					return true
				}
				star, retry = p, t
				p++
				continue
			}
			if t < len(text) {
				if matched, next := globOne(pattern, p, text[t]); matched {
					p, t = next, t+1
					continue
				}
			}
		}
		if star < 0 || retry >= len(text) || ctx.Err() != nil {
			return false
		}
		retry++
		p, t = star+1, retry
	}
	return true
}

// globOne matches c against the pattern element at index at, and returns the index of the next element.
func globOne(pattern []byte, at int, c byte) (matched bool, next int) {
	switch pattern[at] {
	case '?':
		return true, at + 1
	case '[':
		return globSet(pattern, at+1, c)
	case '\\':
		at = min(at+1, len(pattern)-1) // a trailing backslash is a literal
	}
	return pattern[at] == c, at + 1
}

func globSet(pattern []byte, at int, c byte) (matched bool, next int) {
	not := at < len(pattern) && pattern[at] == '^'
	if not {
		at++
	}
	for ; at < len(pattern) && pattern[at] != ']'; at++ {
		if pattern[at] == '\\' && at+1 < len(pattern) {
			at++
		}
		from, to := pattern[at], pattern[at]
		if at+2 < len(pattern) && pattern[at+1] == '-' {
			to = pattern[at+2]
			at += 2
		}
		if c >= min(from, to) && c <= max(from, to) {
			matched = true
		}
	}
	return matched != not, at + 1
}

// literalPrefix returns what all texts that match pattern start with, and whether the pattern matches nothing else.
func literalPrefix(pattern []byte) (prefix []byte, whole bool) {
	for at := 0; at < len(pattern); at++ {
		switch pattern[at] {
		case '*', '?', '[':
			return prefix, false
		case '\\':
			at = min(at+1, len(pattern)-1)
		}
		prefix = append(prefix, pattern[at])
	}
	return prefix, true
}
