package purge

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// ErrMapping is returned by NewMapping if the expression or a template is not valid.
var ErrMapping = errors.New("invalid mapping of documents to URLs")

// maxURLs is the maximum number of URLs of one document. It ensures that all URLs of a batch fit into one purge.
const maxURLs = 16

// Mapping finds the URLs and the user of a document by the document's id. The URLs are paths behind the proxy. In templates, $0
// is the whole id, and $1 or $user are groups of the expression; see [regexp.Regexp.Expand].
type Mapping struct {
	match *regexp.Regexp
	urls  []string
	user  string
}

// NewMapping returns a mapping for all documents whose id matches the expression. Changes of other documents are ignored. urls
// has templates for the paths of a document. A path that ends with /* stands for all paths below it. user is the template
// for the name of the user.
func NewMapping(match string, urls []string, user string) (*Mapping, error) {
	expression, err := regexp.Compile("^(?s:" + match + ")$") // ids may have line breaks
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMapping, err)
	}
	if len(urls) == 0 || len(urls) > maxURLs {
		return nil, fmt.Errorf("%w: a document has %d URLs: use 1 to %d", ErrMapping, len(urls), maxURLs)
	}
	for _, u := range urls {
		if !strings.HasPrefix(u, "/") {
			return nil, fmt.Errorf("%w: %q is not a path, such as /shop/$0", ErrMapping, u)
		}
	}
	return &Mapping{expression, urls, user}, nil
}

// Of returns the URLs and the user of a document. ok is false if changes of this document are ignored.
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

// escapeGroups escapes the matched groups of an id for use in a path. found has the start and the end of each group in id.
// escaped has all escaped groups, one after the other. at has the start and the end of each group in escaped.
func escapeGroups(id string, found []int) (escaped string, at []int) {
	at = make([]int, len(found))
	for i := 0; i < len(found); i += 2 {
		if found[i] < 0 { // this group has not matched
			at[i], at[i+1] = -1, -1
			continue
		}
		at[i] = len(escaped)
		escaped += url.PathEscape(id[found[i]:found[i+1]])
		at[i+1] = len(escaped)
	}
	return escaped, at
}
