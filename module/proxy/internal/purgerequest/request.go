// Package purgerequest translates PURGE and BAN requests, as applications send them to HTTP caches, into selectors.
package purgerequest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"klatch/internal/purge"
)

// This file translates the requests that applications send to Varnish, nginx and Fastly. No standard defines them, so
// one rule applies: the purge may cover more than the request specifies, never less. Anything else is an error.

// IsMethod reports whether an HTTP method is meant for a cache and not for the origin: PURGE, BAN and their variants,
// including those that [ParseRequest] rejects.
func IsMethod(method string) bool {
	return strings.Contains(method, "PURGE") || strings.HasPrefix(method, "BAN") || strings.HasSuffix(method, "BAN")
}

// Parse returns what a purge request selects. It fails with purge.ErrSelector if the method, the target or a field
// specifies something that selectors cannot express.
func Parse(r *http.Request) ([]purge.Selector, error) {
	byTag := r.Method == "PURGEKEYS" || r.Method == "PURGETAGS"
	if !byTag && r.Method != "PURGE" && r.Method != "SOFTPURGE" && r.Method != "BAN" {
		return nil, invalid("the method %.40s is not supported; use PURGE or BAN", r.Method)
	}
	if hasBody(r) {
		return nil, invalid("a purge request has no body; name tags in Surrogate-Key")
	}
	f := fields{needsTags: byTag, regex: r.Method == "BAN", soft: r.Method == "SOFTPURGE"}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		for _, value := range r.Header[name] {
			if err := f.add(name, value); err != nil {
				return nil, fmt.Errorf("%w, in the field %.60s", err, name)
			}
		}
	}
	if f.needsTags && f.tagged == nil {
		return nil, invalid("the request names no tags; list them in Surrogate-Key or xkey-purge")
	}
	// A response must match all conditions of a ban, so any one of them covers it. Tags are the most selective.
	selected := f.tagged
	if selected == nil {
		selected = f.located
	}
	if selected == nil || r.URL.RequestURI() != "/" { // with fields, the target / is a placeholder
		paths := []string{purge.RawPath(r.URL)}
		if rest, ok := strings.CutPrefix(paths[0], "/purge/"); ok { // the usual location of ngx_cache_purge
			paths = append(paths, "/"+rest)
		}
		for _, path := range paths {
			one, err := selectTarget(path, r.URL.RawQuery, f.regex)
			if err != nil {
				return nil, err
			}
			selected = append(selected, one)
		}
	}
	for i := range selected {
		selected[i].Soft = selected[i].Soft || f.soft
	}
	return selected, nil
}

// hasBody reports whether r has content. A chunked body can be empty.
func hasBody(r *http.Request) bool {
	if r.ContentLength >= 0 {
		return r.ContentLength > 0
	}
	_, err := io.ReadFull(r.Body, make([]byte, 1))
	return !errors.Is(err, io.EOF)
}

// fields accumulates the header fields of a purge request.
type fields struct {
	tagged, located []purge.Selector // by tag and by URL
	needsTags       bool
	regex           bool // the target is a regular expression
	soft            bool
}

func (f *fields) add(name, value string) error {
	switch name {
	case "Surrogate-Key", "Cache-Tag", "Xkey", "Xkey-Purge", "Xkey-Softpurge", "Key":
		f.tagged = append(f.tagged, purge.Selector{Tags: []string{value}, Soft: name == "Xkey-Softpurge"})
	case "X-Cache-Tags-Pattern", "X-Cache-Tags", "Cache-Tags", "Purge-Cache-Tags", "Apiplatform-Ban-Regex":
		one, err := selectTagPattern(value)
		f.tagged = append(f.tagged, one)
		return err
	case "X-Url":
		some, err := selectURLPattern(value)
		f.located = append(f.located, some...)
		return err
	case "X-Content-Type":
		if value != ".*" {
			return invalid("responses cannot be selected by type; give them a tag")
		}
	case "X-Purge-Method":
		switch strings.ToLower(value) {
		case "default", "exact":
		case "regex":
			f.regex = true
		case "tags":
			f.needsTags = true
		default:
			return invalid("%.40q is not default, exact, regex or tags", value)
		}
	case "Fastly-Soft-Purge":
		f.soft = value == "1"
	case "X-Datadog-Tags": // added by a tracer
	default:
		if seemsToSelect(name) {
			return invalid("unknown condition; select by URL, by a path that ends in /*, or by Surrogate-Key")
		}
	}
	return nil
}

// seemsToSelect reports whether an unknown field probably says what to purge, as X-Purge-Regex does. Clients and
// tracers add too many fields to list the harmless ones instead.
func seemsToSelect(name string) bool {
	words := strings.Split(strings.ToLower(name), "-")
	if slices.Contains([]string{"key", "token", "secret", "auth", "debug"}, words[len(words)-1]) {
		return slices.Contains(words, "surrogate") // the others are credentials for a VCL file, such as X-Purge-Key
	}
	return slices.ContainsFunc(words, func(word string) bool {
		return strings.Contains(word, "purge") || strings.HasPrefix(word, "invalidat") || slices.Contains([]string{
			"ban", "clear", "flush", "tag", "tags", "keys", "xkey", "group", "groups", "pool",
			"pattern", "regex", "regexp", "prefix", "url", "urls", "path", "location",
		}, word)
	})
}

// selectTarget translates a request target. A trailing * or .* matches any rest, as does the end of a regular
// expression. A trailing $ may be an anchor or part of the URL, so both URLs are selected.
func selectTarget(path, query string, regex bool) (purge.Selector, error) {
	start, open := strings.CutSuffix(path, ".*")
	if !open {
		start, open = strings.CutSuffix(path, "*")
	}
	anchored := strings.HasSuffix(cmp.Or(query, path), "$")
	switch {
	case anchored && (query == "$" || strings.ContainsAny(path, "()[]{}+")),
		path == "*", purge.IsPattern(start), regex && strings.ContainsAny(start, "()[]{}+$"):
		return purge.Selector{}, invalid("%.100q is neither a URL nor a path that ends in * or .*", path)
	case open || regex && query == "":
		return selectStart(start), nil
	case regex || strings.Contains(query, "*"):
		return selectStart(path + "?"), nil
	case query != "":
		path += "?" + query
	}
	urls := []string{"/" + strings.TrimPrefix(path, "/")}
	if anchored {
		urls = append(urls, strings.TrimSuffix(urls[0], "$"))
	}
	return purge.Selector{URLs: urls}, nil
}

// selectStart returns the narrowest selector that covers all URLs that begin with start. Prefixes consist of whole
// segments, so /shop/te is widened to /shop/.
func selectStart(start string) purge.Selector {
	path, _, complete := strings.Cut(start, "?")
	if !complete {
		path = path[:strings.LastIndexByte(path, '/')+1]
	}
	return purge.Selector{Prefix: "/" + strings.TrimPrefix(path, "/")}
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", purge.ErrSelector, fmt.Sprintf(format, args...))
}
