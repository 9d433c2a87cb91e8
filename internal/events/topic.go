package events

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"klatch/proto"
)

// ErrTopic is returned for an invalid topic.
var ErrTopic = errors.New("unknown topic")

// Topic selects a subset of a tenant's events. Exactly one of key, user, url and all is set.
type Topic struct {
	tenant string
	key    proto.Key // one record
	user   string    // all sessions of this user
	url    string    // proxied pages: a path, or a path prefix ending in *
	all    bool      // all events of the tenant

	application string // see Of
}

// Of returns the topic without the events of other applications' sessions. An empty name leaves them in.
func (t Topic) Of(application string) Topic {
	t.application = application
	return t
}

// ParseTopic parses a tenant's topic: session:ID, document:ID, user:NAME, url:PATH, url:PATH* or tenant.
func ParseTopic(tenant, s string) (Topic, error) {
	what, name, _ := strings.Cut(s, ":")
	t := Topic{tenant: tenant}
	switch {
	case what == "session" && name != "":
		t.key = proto.NewKey(tenant, proto.KindSession, name)
	case what == "document" && name != "":
		t.key = proto.NewKey(tenant, proto.KindDocument, name)
	case what == "user" && name != "":
		t.user = name
	case what == "url" && strings.HasPrefix(name, "/"):
		t.url = plainPath(name)
	case s == "tenant":
		t.all = true
	default:
		return t, fmt.Errorf("%w %.64q: use session:ID, document:ID, user:NAME, url:/PATH, url:/PATH* or tenant",
			ErrTopic, s)
	}
	return t, nil
}

func (t Topic) covers(e proto.Event) bool {
	if t.application != "" && e.Application != "" && e.Application != t.application {
		return false
	}
	return e.Key.Tenant == t.tenant && (t.all || t.key == e.Key || t.user != "" && t.user == e.User ||
		t.url != "" && slices.ContainsFunc(e.URLs, t.meets))
}

// meets reports whether the subscribed path and the changed path overlap. Either may end in a * wildcard.
func (t Topic) meets(changed string) bool {
	followed, open := strings.CutSuffix(t.url, "*")
	changed, all := strings.CutSuffix(changed, "*")
	return followed == changed || open && strings.HasPrefix(changed, followed) ||
		all && strings.HasPrefix(followed, changed)
}

// plainPath canonicalizes a path's escaping, so that equivalent paths compare equal. The path may have a query and a
// trailing *. Escaped slashes stay escaped, and a malformed path is returned unchanged.
func plainPath(text string) string {
	path, all := strings.CutSuffix(text, "*")
	path, query, hasQuery := strings.Cut(path, "?")
	segments := strings.Split(path, "/")
	for i, s := range segments {
		name, err := url.PathUnescape(s)
		if err != nil {
			return text
		}
		segments[i] = url.PathEscape(name)
	}
	path = strings.Join(segments, "/")
	if hasQuery {
		path += "?" + query
	}
	if all {
		path += "*"
	}
	return path
}
