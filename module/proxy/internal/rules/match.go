package rules

import (
	"cmp"
	"crypto/sha256"
	"math/bits"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
)

// matcher is the compiled form of a list.
type matcher struct {
	all set
	// One index for each condition.
	host, path, query, method, cookie, header, status, mediaType, responseHeader index
	// One index for each kind of name that actions list.
	queryFilter, cookieFilter, cookieKey index
	// queryHosts has an example of each host on which the query is filtered differently. A pattern matches itself.
	queryHosts []string

	// effects caches the effects of recent selections. Clients choose among exponentially many, so it has a fixed size.
	effects [1 << effectBits]atomic.Pointer[Effect]
}

const (
	effectBits = 9
	maxProbes  = 4 // slots in which an effect may be
)

// selection identifies the rules that apply to a request.
type selection struct {
	forURL    set  // rules whose conditions on host, path and query hold
	matched   set  // those of them whose other request conditions hold too
	ambiguous bool // which rules match depends on how the path is read
}

func (l *List) compile() {
	for _, x := range []*index{&l.host, &l.path, &l.method, &l.status, &l.mediaType} {
		x.fold = foldCase
	}
	for _, x := range []*index{&l.query, &l.cookie, &l.queryFilter, &l.cookieFilter, &l.cookieKey} {
		x.fold = foldName
	}
	l.header.fold, l.responseHeader.fold = foldHeader, foldHeader
	for i, r := range l.rules {
		l.all.add(i)
		l.addConditions(&r.Match, i, false)
		l.addConditions(&r.Unless, i, true)
		l.queryFilter.addNames(r.IgnoreQuery, i, false)
		l.queryFilter.addNames(r.KeepQuery, i, true)
		l.cookieFilter.addNames(r.IgnoreCookies, i, false)
		l.cookieFilter.addNames(r.KeepCookies, i, true)
		l.cookieKey.addNames(r.KeyCookies, i, false)
		r.digest = r.storageDigest()
		if hosts := slices.Concat(r.Match.Host, r.Unless.Host); hosts != nil &&
			(r.IgnoreQuery != nil || r.KeepQuery != nil) {
			l.queryHosts = append(append(l.queryHosts, hosts...), "") // "" stands for all other hosts
		}
	}
	slices.Sort(l.queryHosts)
	l.queryHosts = slices.Compact(l.queryHosts)
}

func (m *matcher) addConditions(c *conditions, rule int, negated bool) {
	m.host.addNames(c.Host, rule, negated)
	m.method.addNames(c.Method, rule, negated)
	m.mediaType.addNames(c.Type, rule, negated)
	for _, status := range c.Status {
		m.status.add(pattern{strings.Replace(status, "xx", "*", 1), "*", rule, negated})
	}
	for _, path := range c.Path {
		path, _ = url.PathUnescape(unquote(path)) // validated by checkPath
		path = trimSlash(lowerUnicode(path))
		m.path.add(pattern{path, "*", rule, negated})
		if directory, ok := strings.CutSuffix(path, "/*"); ok && directory != "" {
			m.path.add(pattern{directory, "*", rule, negated})
		}
	}
	m.query.addPairs(c.Query, rule, negated)
	m.cookie.addPairs(c.Cookie, rule, negated)
	m.header.addPairs(c.Header, rule, negated)
	m.responseHeader.addPairs(c.ResponseHeader, rule, negated)
}

func (x *index) addNames(names []string, rule int, negated bool) {
	for _, name := range names {
		x.add(pattern{unquote(name), "*", rule, negated})
	}
}

func (x *index) addPairs(pairs []string, rule int, negated bool) {
	for _, pair := range pairs {
		name, value, ok := strings.Cut(unquote(pair), "=")
		if !ok {
			value = "*"
		}
		x.add(pattern{name, value, rule, negated})
	}
}

// storageDigest returns a hash of the parts of r that determine what is stored, or nil if there are none. Filters of
// the query are not among them, since the key contains their result.
func (r *rule) storageDigest() []byte {
	stored := rule{Match: r.Match, Unless: r.Unless, actions: r.actions}
	stored.IgnoreQuery, stored.KeepQuery, stored.IgnoreNoCache = nil, nil, nil
	stored.Invalidate, stored.PurgeTags = nil, nil
	if encode(stored.actions) == "{}" || slices.Contains(r.Unless.Method, http.MethodGet) ||
		r.Match.Method != nil && !slices.Contains(r.Match.Method, http.MethodGet) {
		return nil
	}
	// The key contains the URL too, so adding a path to a rule leaves the responses for its other paths valid.
	for _, c := range []*conditions{&stored.Match, &stored.Unless} {
		c.Host, c.Path, c.Query, c.Method = nil, nil, nil, nil
	}
	sum := sha256.Sum256([]byte(encode(stored)))
	return sum[:]
}

// Match returns the combined effect of the rules that match r, which it does not modify. It returns nil if no rule
// concerns r's URL. Match allocates only for the first request with a given effect, and for unusual spellings.
func (l *List) Match(r *http.Request) *Effect {
	if l == nil {
		return nil
	}
	lenient, literal := "/", "/"
	if l.path.used {
		lenient, literal = readings(r.URL)
	}
	var s selection
	l.choose(&s, r, lenient)
	if literal != lenient {
		var other selection
		l.choose(&other, r, literal)
		s.ambiguous = other.matched != s.matched
	}
	if s == (selection{}) {
		return nil
	}
	return l.effectOf(&s)
}

func (m *matcher) choose(s *selection, r *http.Request, path string) {
	s.forURL = m.all
	m.path.narrowBy(&s.forURL, path)
	if m.host.used {
		m.host.narrowBy(&s.forURL, strings.TrimSuffix(withoutPort(r.Host), "."))
	}
	if m.query.used {
		var found hits
		for parameter := range strings.SplitSeq(r.URL.RawQuery, "&") {
			m.query.findPair(parameter, &found)
			m.query.findHidden(parameter, inQuery, &found)
		}
		m.query.narrow(&s.forURL, &found)
	}

	s.matched = s.forURL
	if r.Method == http.MethodHead {
		m.method.narrowBy(&s.matched, http.MethodGet)
	} else {
		m.method.narrowBy(&s.matched, r.Method)
	}
	if m.cookie.used {
		var found hits
		for _, line := range r.Header["Cookie"] {
			for cookie := range strings.SplitSeq(line, ";") {
				m.cookie.findPair(cookie, &found)
				m.cookie.findHidden(cookie, inCookie, &found)
			}
		}
		m.cookie.narrow(&s.matched, &found)
	}
	m.header.narrowByHeader(&s.matched, r.Header)
}

func withoutPort(host string) string {
	if colon := strings.LastIndexByte(host, ':'); colon > strings.LastIndexByte(host, ']') {
		return host[:colon]
	}
	return host
}

func (x *index) narrowByHeader(rules *set, header http.Header) {
	if !x.used {
		return
	}
	var found hits
	for name, values := range header {
		for _, value := range values {
			x.find(name, value, &found)
		}
	}
	x.narrow(rules, &found)
}

// effectOf returns the effect of a selection, from the cache if possible.
func (l *List) effectOf(s *selection) *Effect {
	var hash uint64
	for i := range s.matched {
		hash = (bits.RotateLeft64(hash, 32) ^ s.forURL[i]) * 0x9e3779b97f4a7c15
		hash = (bits.RotateLeft64(hash, 32) ^ s.matched[i]) * 0x9e3779b97f4a7c15
	}
	home := int(hash >> (64 - effectBits))
	free := home
	for probe := range maxProbes {
		slot := (home + probe) % len(l.effects)
		e := l.effects[slot].Load()
		if e == nil {
			free = slot
			break
		}
		if e.selection == *s {
			return e
		}
	}
	e := l.newEffect(*s)
	l.effects[free].Store(e)
	return e
}

// Canonical returns the other URLs under which the response to a GET of target may be stored, which lack the query
// parameters that rules ignore. Purges apply to all hosts of a tenant, so it considers host and those that rules name.
func (l *List) Canonical(host string, target *url.URL) (forms []*url.URL) {
	if l == nil || target.RawQuery == "" {
		return nil
	}
	for _, host := range append([]string{host}, l.queryHosts...) {
		form := *target
		if e := l.Match(&http.Request{Method: http.MethodGet, Host: host, URL: target}); e != nil {
			e.filterQuery(&form)
		}
		isSame := func(other *url.URL) bool { return other.RawQuery == form.RawQuery }
		if !isSame(target) && !slices.ContainsFunc(forms, isSame) {
			forms = append(forms, new(form))
		}
	}
	return forms
}

// WithCanonical returns the URLs of a purge, followed by their [List.Canonical] forms. A URL may be only a path and
// query, in which case it belongs to host.
func (l *List) WithCanonical(host string, urls []string) []string {
	all := slices.Clip(urls)
	for _, text := range urls {
		if target, err := url.ParseRequestURI(text); err == nil {
			for _, form := range l.Canonical(cmp.Or(target.Host, host), target) {
				all = append(all, form.String())
			}
		}
	}
	return all
}
