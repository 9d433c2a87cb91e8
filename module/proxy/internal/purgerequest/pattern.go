package purgerequest

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"klatch/internal/purge"
)

// Purges never search the cache, so they cannot apply a regular expression. But applications use one only to write a
// list, as in ((^|,)a(,|$))|((^|,)b(,|$)), and expand recovers that list.

// Markers in the results of expand. Field values cannot contain control characters.
const (
	begin    = "\x01" // ^
	end      = "\x02" // $
	boundary = "\x03" // \b
	anything = "\x04" // .* or .+

	// maxExpansion limits the bytes of an expansion.
	maxExpansion = 1 << 20
)

// selectTagPattern translates a regular expression over a response's list of tags. Tags match as a whole.
func selectTagPattern(pattern string) (purge.Selector, error) {
	refused := invalid("%.100q is neither a list of whole tags, such as a|b, nor .*", pattern)
	var selected purge.Selector
	texts := expand(pattern)
	for _, text := range texts {
		words := strings.FieldsFunc(text, func(r rune) bool {
			return r == ',' || unicode.IsSpace(r) || strings.ContainsRune(begin+end+boundary, r)
		})
		tags := slices.DeleteFunc(words, func(word string) bool { return word == anything })
		if len(tags) == 0 && !strings.Contains(text, anything) ||
			slices.ContainsFunc(tags, func(tag string) bool { return tag == "." || strings.Contains(tag, anything) }) {
			return purge.Selector{}, refused
		}
		if len(tags) == 0 {
			selected.Prefix = "/"
		}
		selected.Tags = append(selected.Tags, tags...)
	}
	if texts == nil {
		return purge.Selector{}, refused
	}
	return selected, nil
}

// selectURLPattern translates a regular expression over a response's path and query.
func selectURLPattern(pattern string) (selected []purge.Selector, err error) {
	refused := invalid("%.100q is neither a URL, such as ^/a$, nor the start of one, such as ^/a/, nor .*", pattern)
	for _, text := range expand(pattern) {
		text, anchored := strings.CutPrefix(text, begin)
		text, closed := strings.CutSuffix(text, end)
		text, open := strings.CutSuffix(text, anything)
		switch {
		case open && text == "" || (open || !closed) && text == "/":
			selected = append(selected, purge.Selector{Prefix: "/"})
		case !anchored || !strings.HasPrefix(text, "/") || strings.ContainsFunc(text, unicode.IsControl):
			return nil, refused
		case closed && !open:
			selected = append(selected, purge.Selector{URLs: []string{text}})
		default:
			selected = append(selected, selectStart(text))
		}
	}
	if selected == nil {
		return nil, refused
	}
	return selected, nil
}

// escapeOrDot matches an escape sequence, or a dot with its quantifier.
var escapeOrDot = regexp.MustCompile(`\\.|\.[*+?{]?`)

// expand returns the strings that a regular expression matches, with markers. It returns nil if the expression is
// invalid or there are too many. A lone dot stands for itself, because Drupal does not escape the dots in its tags.
func expand(pattern string) []string {
	tree, err := syntax.Parse(escapeOrDot.ReplaceAllStringFunc(pattern, func(match string) string {
		if match == "." {
			return `\.`
		}
		return match
	}), syntax.Perl)
	if err != nil || strings.Contains(pattern, `\Q`) {
		return nil
	}
	return expandTree(tree)
}

func expandTree(tree *syntax.Regexp) (texts []string) {
	switch tree.Op {
	case syntax.OpEmptyMatch:
		return []string{""}
	case syntax.OpBeginText:
		return []string{begin}
	case syntax.OpEndText:
		return []string{end}
	case syntax.OpWordBoundary:
		return []string{boundary}
	case syntax.OpStar, syntax.OpPlus:
		if op := tree.Sub[0].Op; op == syntax.OpAnyChar || op == syntax.OpAnyCharNotNL {
			return []string{anything}
		}
	case syntax.OpLiteral:
		if tree.Flags&syntax.FoldCase == 0 {
			return []string{string(tree.Rune)}
		} else if len(tree.Rune) == 1 { // the parser's form of a|A
			return []string{string(tree.Rune), string(unicode.SimpleFold(tree.Rune[0]))}
		}
	case syntax.OpCharClass:
		for span := range slices.Chunk(tree.Rune, 2) {
			if span[1] > unicode.MaxASCII && span[1]-span[0] > unicode.MaxASCII {
				return nil // a negated class
			}
			for r := span[0]; r <= span[1]; r++ {
				texts = append(texts, string(r))
			}
		}
	case syntax.OpCapture:
		return expandTree(tree.Sub[0])
	case syntax.OpQuest:
		texts = expandTree(tree.Sub[0])
		if texts != nil {
			return append(texts, "")
		}
	case syntax.OpAlternate:
		total := 0
		for _, sub := range tree.Sub {
			more := expandTree(sub)
			total += size(more)
			if more == nil || total > maxExpansion {
				return nil
			}
			texts = append(texts, more...)
		}
	case syntax.OpConcat:
		texts = []string{""}
		for _, sub := range tree.Sub {
			texts = product(texts, expandTree(sub))
			if texts == nil {
				return nil
			}
		}
	}
	return texts
}

// product returns each head followed by each tail, or nil if that exceeds maxExpansion.
func product(heads, tails []string) (texts []string) {
	if int64(size(heads))*int64(len(tails))+int64(size(tails))*int64(len(heads)) > maxExpansion {
		return nil
	}
	for _, head := range heads {
		for _, tail := range tails {
			texts = append(texts, head+tail)
		}
	}
	return texts
}

// size returns the bytes of texts, with a separator after each.
func size(texts []string) (bytes int) {
	for _, text := range texts {
		bytes += len(text) + 1
	}
	return bytes
}
