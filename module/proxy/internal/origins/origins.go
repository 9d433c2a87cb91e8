// Package origins parses the list of servers behind the caching proxy, as given by the origin setting or by a rule.
package origins

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Max is the maximum number of origins in a list.
const Max = 64

// Unix is the URL scheme of a Unix socket. The URL's path is that of the socket.
const Unix = "unix"

// List is an immutable list of interchangeable origins. A nil *List is empty.
type List struct {
	urls    []*url.URL
	base    *url.URL
	text    string
	servers string
}

var errSyntax = errors.New("use URLs such as http://127.0.0.1:3000 or unix:/run/app.sock, " +
	"without user, password and query")

// Parse returns the list of the given URLs, or nil if there are none. Each text may hold several URLs, separated by
// commas. All URLs must have the same path, which a Unix socket cannot have. Errors do not echo the input, which may
// contain a password.
func Parse(texts ...string) (*List, error) {
	var l List
	var canonical, servers []string
	for _, text := range split(texts) {
		u, err := url.Parse(text)
		if err != nil || !valid(u) {
			return nil, errSyntax
		}
		if u.Host == Unix+":" { // nginx's http://unix:/run/app.sock
			return nil, errors.New("write a Unix socket as unix:/run/app.sock, without http://")
		}
		base := u
		if u.Scheme == Unix {
			u = &url.URL{Scheme: Unix, Path: u.Path, OmitHost: true}
			base = &url.URL{Scheme: "http", Host: "localhost"}
		}
		if l.base == nil {
			l.base = base
		}
		switch {
		case strings.TrimSuffix(base.EscapedPath(), "/") != strings.TrimSuffix(l.base.EscapedPath(), "/"):
			return nil, errors.New("use the same path in all URLs")
		case slices.Contains(servers, Server(u)):
			return nil, errors.New("list each URL once")
		case len(l.urls) == Max:
			return nil, fmt.Errorf("use at most %d URLs", Max)
		}
		l.urls = append(l.urls, u)
		canonical = append(canonical, u.String())
		servers = append(servers, Server(u))
	}
	if l.urls == nil {
		return nil, nil
	}
	l.text = strings.Join(canonical, ",")
	l.servers = strings.Join(servers, ",")
	return &l, nil
}

// nextURL matches a separator, and the scheme that follows it. Without a scheme, a comma or a space belongs to a path.
var nextURL = regexp.MustCompile(`[\s,;]+(\w+://|` + Unix + `:)`)

// split returns the URLs in lists.
func split(texts []string) (urls []string) {
	for _, text := range texts {
		for line := range strings.Lines(nextURL.ReplaceAllString(text, "\n$1")) {
			if trimmed := strings.TrimSpace(line); trimmed != "" {
				urls = append(urls, trimmed)
			}
		}
	}
	return urls
}

func valid(u *url.URL) bool {
	if u.User != nil || u.RawQuery != "" {
		return false
	}
	if u.Scheme == Unix {
		return u.Host == "" && u.Fragment == "" && path.IsAbs(u.Path) && u.Path != "/"
	}
	_, badPort := strconv.ParseUint(u.Port(), 10, 16)
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && !strings.Contains(u.Host, ",") &&
		(u.Port() == "" || badPort == nil)
}

// URLs returns the origins in the order given. The caller must not modify them.
func (l *List) URLs() []*url.URL {
	if l == nil {
		return nil
	}
	return l.urls
}

// Base returns an HTTP URL of the first origin. Its path, which all origins share, is prepended to request paths. The
// list must not be empty, and the caller must not modify the URL.
func (l *List) Base() *url.URL { return l.base }

// Server returns an origin's URL without the path that is prepended to requests.
func Server(origin *url.URL) string {
	if origin.Scheme == Unix {
		return origin.String()
	}
	return origin.Scheme + "://" + origin.Host
}

// Servers returns a text that is equal for lists that differ only in their path. The list must not be empty.
func (l *List) Servers() string { return l.servers }

// String returns the URLs, separated by commas, in a form that [Parse] accepts. It does not allocate.
func (l *List) String() string {
	if l == nil {
		return ""
	}
	return l.text
}
