package rules

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Filter removes from r what the rules hide from both the cache and the origin, so that the origin sees exactly the
// request that the key describes. Cookies, query parameters and cache directives are removed only if cacheable is true.
//
// It allocates only if what remains of the query or of a Cookie line is not contiguous.
func (e *Effect) Filter(r *http.Request, cacheable bool) {
	if e == nil {
		return
	}
	a := &e.actions
	for _, name := range a.RemoveRequestHeaders {
		delete(r.Header, name)
	}
	if !cacheable {
		return
	}
	e.filterQuery(r.URL)
	if a.IgnoreCookies != nil || a.KeepCookies != nil {
		e.filterCookies(r.Header)
	}
	if isTrue(a.IgnoreNoCache) {
		delete(r.Header, "Pragma")
		// A request with only-if-cached never reaches the origin, and must not do so now.
		if !slices.ContainsFunc(r.Header["Cache-Control"], hasOnlyIfCached) {
			delete(r.Header, "Cache-Control")
		}
	}
}

func hasOnlyIfCached(line string) bool { return foldCase.matches("*only-if-cached*", line) }

func (e *Effect) filterQuery(target *url.URL) {
	if a := &e.actions; a.IgnoreQuery != nil || a.KeepQuery != nil {
		target.RawQuery = e.filter(target.RawQuery, "&", &e.list.queryFilter, a.KeepQuery != nil)
	}
}

func (e *Effect) filterCookies(header http.Header) {
	lines := header["Cookie"]
	kept := lines[:0]
	for _, line := range lines {
		line = strings.TrimSpace(e.filter(line, ";", &e.list.cookieFilter, e.actions.KeepCookies != nil))
		if line != "" {
			kept = append(kept, line)
		}
	}
	if len(kept) == 0 {
		delete(header, "Cookie")
	} else {
		header["Cookie"] = kept
	}
}

// filter returns a list of pairs without those that the matched rules ignore and, if restricted, those that they do not
// keep.
func (e *Effect) filter(list, separator string, names *index, restricted bool) string {
	var joined []byte    // the result, once it is no longer list[start:end]
	start, end := -1, -1 // the first run of remaining pairs
	at := 0
	for pair := range strings.SplitSeq(list, separator) {
		var found hits
		names.findPair(pair, &found)
		if separator == ";" { // the key has what remains of a query, but not of the cookies
			var hidden hits
			names.findHidden(pair, inCookie, &hidden)
			found.plain.addAll(&hidden.plain)
		}
		switch {
		case found.plain.intersects(&e.matched) || restricted && !found.negated.intersects(&e.matched):
		case start < 0:
			start, end = at, at+len(pair)
		case at == end+len(separator):
			end = at + len(pair)
		case joined == nil:
			joined = append(make([]byte, 0, len(list)), list[start:end]...)
			fallthrough
		default:
			joined = append(append(joined, separator...), pair...)
		}
		at += len(pair) + len(separator)
	}
	switch {
	case joined != nil:
		return string(joined)
	case start < 0:
		return ""
	}
	return list[start:end]
}

// Forward sets and removes the headers of a request to the origin. Call it after the proxy has added its own.
func (e *Effect) Forward(out *http.Request) {
	if e == nil {
		return
	}
	a := &e.actions
	// CGI and PHP read X_Country as X-Country, so such an alias would evade a removal or the key.
	for name := range out.Header {
		if strings.ContainsAny(name, "_.") && e.namesAlias(name) {
			delete(out.Header, name)
		}
	}
	for _, name := range a.RemoveRequestHeaders {
		delete(out.Header, name)
	}
	for name, value := range a.SetRequestHeaders {
		if name == "Host" {
			out.Host = value
		} else {
			out.Header[name] = []string{value}
		}
	}
}

// namesAlias reports whether a matched rule sets, removes or varies by another spelling of a request header.
func (e *Effect) namesAlias(name string) bool {
	isAlias := func(other string) bool { return other != name && foldHeader.matches(other, name) }
	for i, r := range e.list.rules {
		if e.matched.has(i) && slices.ContainsFunc(slices.Concat(r.Vary, r.RemoveRequestHeaders), isAlias) {
			return true
		}
	}
	for other := range e.actions.SetRequestHeaders {
		if isAlias(other) {
			return true
		}
	}
	return false
}
