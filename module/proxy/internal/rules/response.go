package rules

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/module/proxy/internal/httpcache"
)

// Outcome is what the rules require of the proxy after an unsafe request. The zero value follows RFC 9111.
type Outcome struct {
	SkipInvalidation bool     // do not invalidate the URLs and groups that the exchange names
	PurgeTags        []string // purge these tags if the request succeeded; must not be modified

	matched set // for Effect.Explain
}

// Respond applies the rules to the header of a response from the origin. What they decide about caching is recorded in
// the header too, as an [httpcache.Override], so that it stays with the response on disk and on peers.
func (e *Effect) Respond(status int, header http.Header) Outcome {
	if e == nil {
		return Outcome{}
	}
	a, anyStatus := &e.actions, false
	matched := e.matched
	if e.onResponse {
		matched = e.matchResponse(status, header)
		a = new(e.list.combine(&matched))
		if !httpcache.Heuristic(status) {
			a.TTL, a.DefaultTTL = e.list.lifetimesByStatus(&matched)
			anyStatus = a.TTL != nil || a.DefaultTTL != nil
		}
	}
	httpcache.Override{
		NoStore: isTrue(a.Bypass), AnyStatus: anyStatus, Tags: a.Tags,
		Lifetime: a.TTL.get(), DefaultLifetime: a.DefaultTTL.get(), MaxLifetime: a.MaxTTL.get(),
		StaleWhileRevalidate: a.StaleWhileRevalidate.get(), StaleIfError: a.StaleIfError.get(),
		Pin: slices.AppendSeq(slices.Clip(a.RemoveResponseHeaders), maps.Keys(a.SetResponseHeaders)),
	}.Apply(header)
	for _, name := range a.RemoveResponseHeaders {
		delete(header, name)
	}
	for name, value := range a.SetResponseHeaders {
		header[name] = []string{value}
	}
	addVary(header, a.Vary)
	return Outcome{SkipInvalidation: a.Invalidate != nil && !*a.Invalidate, PurgeTags: a.PurgeTags, matched: matched}
}

// lifetimesByStatus merges the lifetimes of those given rules that match on the status. The others are meant for pages,
// and would keep a temporary redirect for just as long.
func (l *List) lifetimesByStatus(rules *set) (ttl, defaultTTL *duration) {
	for i, r := range l.rules {
		if rules.has(i) && r.Match.Status != nil {
			ttl = cmp.Or(r.TTL, ttl)
			defaultTTL = cmp.Or(r.DefaultTTL, defaultTTL)
		}
	}
	return ttl, defaultTTL
}

// RestoreQuery adds the parameters that ignore-query hid from the origin to the Location of a redirect within the site,
// or to the same page on another host. The header must be that of one client, whose request r had the given query
// before [Effect.Filter]. Repeating the request with that query instead would use up a one-time link.
func (e *Effect) RestoreQuery(r *http.Request, query string, status int, header http.Header) {
	if status/100 != 3 || query == "" || query == r.URL.RawQuery || header["Location"] == nil {
		return
	}
	location := header.Get("Location")
	target, err := url.Parse(location)
	if err != nil {
		return
	}
	relative := target.Scheme == "" && target.Host == ""
	if !relative && siteOf(target.Host) != siteOf(r.Host) && target.RequestURI() != r.URL.RequestURI() {
		return
	}
	var restored []string
	present := target.Query()
	for pair := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(pair, "=")
		if e.filter(pair, "&", &e.list.queryFilter, false) != pair && !present.Has(unescape(name)) {
			restored = append(restored, pair)
		}
	}
	if restored == nil {
		return
	}
	separator := "?"
	base, _, _ := strings.Cut(location, "#")
	if strings.Contains(base, "?") {
		separator = "&"
	}
	header.Set("Location", base+separator+strings.Join(restored, "&")+location[len(base):])
}

// siteOf returns a host without its port and www.
func siteOf(host string) string {
	return strings.TrimPrefix(strings.ToLower(withoutPort(host)), "www.")
}

// matchResponse returns the matched rules whose conditions on the response hold.
func (e *Effect) matchResponse(status int, header http.Header) set {
	matched := e.matched
	mediaType, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	e.list.status.narrowBy(&matched, strconv.Itoa(status))
	e.list.mediaType.narrowBy(&matched, strings.TrimSpace(mediaType))
	e.list.responseHeader.narrowByHeader(&matched, header)
	return matched
}

func (d *duration) get() *time.Duration {
	if d == nil {
		return nil
	}
	return &d.value
}

// addVary adds to the Vary field the names that it lacks.
func addVary(header http.Header, names []string) {
	if names == nil {
		return
	}
	var listed []string
	for _, name := range slices.Concat(strings.Split(strings.Join(header["Vary"], ","), ","), names) {
		name = strings.TrimSpace(name)
		isSame := func(other string) bool { return strings.EqualFold(name, other) }
		if name != "" && !slices.ContainsFunc(listed, isSame) {
			listed = append(listed, name)
		}
	}
	header["Vary"] = []string{strings.Join(listed, ", ")}
}
