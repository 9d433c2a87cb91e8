package setting

import (
	"net/netip"
	"regexp"
	"strings"
	"unicode"
)

// Split returns the elements of a list of hosts or other single words. Commas, semicolons and whitespace separate them.
func Split(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
}

// splitPhrases is like Split for elements that may contain spaces. Only commas and line breaks separate them.
func splitPhrases(text string) (elements []string) {
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		if element := strings.TrimSpace(part); element != "" {
			elements = append(elements, element)
		}
	}
	return elements
}

// cleanList returns the elements of a list, joined by commas.
func (v Value) cleanList(text string) string {
	elements := Split(text)
	if v.HasSpaces {
		elements = splitPhrases(text)
	}
	if len(elements) == 0 && strings.TrimSpace(text) != "" {
		return "," // invalid, since "$A,$B" with two unset variables is no wish for an empty list
	}
	return strings.Join(elements, ",")
}

// List accepts a list of single words, and passes all of them to parse.
func List[L any](field *L, accepts string, parse func(texts []string) (L, error)) Value {
	v := ValueOf(field, accepts, func(text string) (L, error) {
		if text == "" {
			return parse(nil)
		}
		return parse(strings.Split(text, ","))
	}, all)
	v.IsList = true
	return v
}

// Phrases is like [List] for elements that may contain spaces, such as POST /cart. Parse must refuse an element that is
// really two, such as /cart /order.
func Phrases[L any](field *L, accepts string, parse func(texts []string) (L, error)) Value {
	v := List(field, accepts+", separated by commas", parse)
	v.HasSpaces = true
	return v
}

var (
	otherSeparator = regexp.MustCompile(`[\s\p{Zs};，、；]`)
	// enclosed matches a list with YAML's quotes or brackets, which a flag or docker --env-file passes on as they are.
	enclosed = regexp.MustCompile(`(^|,)["'\p{Pi}]|^\[[^\[\]]*\]$`)
)

// Names is like [List] for the names that an application chooses, such as those of keys. Any text is a valid name, so
// "sess:* lock:*" could be one or two, and the wrong choice would silently match nothing. Names refuses it. wildcard
// says how to match a name that does contain such a character.
func Names[L any](field *L, accepts, wildcard string, parse func(texts []string) (L, error)) Value {
	v := List(field, accepts, func(texts []string) (none L, err error) {
		switch text := strings.Join(texts, ","); {
		case otherSeparator.MatchString(text):
			return none, cause("separate the items with commas. To match a space or a semicolon, " + wildcard)
		case enclosed.MatchString(text):
			return none, cause("the quotes or brackets would become part of an item: leave them out")
		}
		return parse(texts)
	})
	v.HasSpaces = true
	return v
}

// Each returns a parser for a list, which parses each element.
func Each[E any](parse func(text string) (E, error)) func(texts []string) ([]E, error) {
	return func(texts []string) (elements []E, err error) {
		for _, text := range texts {
			element, err := parse(text)
			if err != nil {
				return nil, err
			}
			elements = append(elements, element)
		}
		return elements, nil
	}
}

// EachValid returns a parser for a list of valid strings.
func EachValid(valid func(text string) bool) func(texts []string) ([]string, error) {
	return Each(func(text string) (string, error) {
		if !valid(text) {
			return "", errSyntax
		}
		return text, nil
	})
}

// ListOf is like [List], and parses each element.
func ListOf[E any](field *[]E, accepts string, parse func(text string) (E, error)) Value {
	return List(field, accepts, Each(parse))
}

// Paths accepts a list of what [Path] accepts, except for an empty path.
func Paths(field *[]string) Value {
	return Phrases(field, "paths of files", Each(func(text string) (string, error) {
		if text == "" {
			return "", errSyntax
		}
		return parsePath(text)
	}))
}

// Networks accepts CIDR prefixes and IP addresses. An address is treated as a single-host prefix.
func Networks(field *[]netip.Prefix) Value {
	return ListOf(field, "addresses or networks such as 10.0.0.0/8", func(text string) (netip.Prefix, error) {
		if address, err := netip.ParseAddr(text); err == nil {
			return address.Prefix(address.BitLen())
		}
		return netip.ParsePrefix(text)
	})
}
