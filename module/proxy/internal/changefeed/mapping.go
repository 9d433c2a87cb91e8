package changefeed

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"klatch/internal/purge"
)

// ErrMapping is returned by NewMapping if the expression or a template is not valid.
var ErrMapping = errors.New("invalid mapping of documents to URLs")

// maxURLs limits the URLs per document so that a whole batch fits in one purge.
const maxURLs = 16

// Mapping derives a document's URLs and user from its ID. The URLs are paths behind the proxy. In templates, $0 is the
// whole ID and $1 or $user are capture groups; see [regexp.Regexp.Expand].
type Mapping struct {
	match *regexp.Regexp
	urls  []string
	user  string
}

// NewMapping returns a mapping for documents whose ID matches the regular expression; others are ignored. urls holds
// the path templates, where a trailing /* covers everything below the path. user is the template for the user name.
func NewMapping(match string, urls []string, user string) (*Mapping, error) {
	expression, err := regexp.Compile("^(?s:" + match + ")$") // IDs may contain newlines
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMapping, err)
	}
	if len(urls) == 0 || len(urls) > maxURLs {
		return nil, fmt.Errorf("%w: a document has %d URLs: use 1 to %d", ErrMapping, len(urls), maxURLs)
	}
	for _, u := range urls {
		path, query, _ := strings.Cut(strings.TrimSuffix(u, "/*"), "?")
		if !strings.HasPrefix(u, "/") || purge.IsPattern(path) || strings.HasSuffix(query, "*") {
			return nil, fmt.Errorf("%w: %q is not a path, such as /shop/$0 or /shop/$0/*", ErrMapping, u)
		}
	}
	return &Mapping{expression, urls, user}, nil
}

// Of returns a document's URLs and user. ok is false if the ID does not match.
func (m *Mapping) Of(id string) (urls []string, user string, ok bool) {
	found := m.match.FindStringSubmatchIndex(id)
	if found == nil {
		return nil, "", false
	}
	escaped, at := escapeGroups(id, found)
	for _, template := range m.urls {
		urls = append(urls, string(m.match.ExpandString(nil, template, escaped, at)))
	}
	return urls, string(m.match.ExpandString(nil, m.user, id, found)), true
}

// escapeGroups path-escapes the capture groups of id, whose index pairs are in found. It returns the escaped groups
// concatenated, and their index pairs in that string.
func escapeGroups(id string, found []int) (escaped string, at []int) {
	at = make([]int, len(found))
	for i := 0; i < len(found); i += 2 {
		if found[i] < 0 { // unmatched group
			at[i], at[i+1] = -1, -1
			continue
		}
		at[i] = len(escaped)
		escaped += url.PathEscape(id[found[i]:found[i+1]])
		at[i+1] = len(escaped)
	}
	return escaped, at
}
