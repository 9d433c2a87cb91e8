package httpcache

import (
	"iter"
	"net/http"
	"net/textproto"
	"strings"

	"github.com/dunglas/httpsfv"
)

// storable returns a copy of header without the withheld, hop-by-hop and proxy-specific fields (RFC 9111, section 3.1;
// RFC 9110, section 7.6.1).
func storable(header http.Header, withheld []string) http.Header {
	kept := header.Clone()
	if kept == nil {
		return http.Header{}
	}
	RemoveHopByHop(kept)
	for _, name := range withheld {
		remove(kept, name, pinPrefix+name)
	}
	return kept
}

// RemoveHopByHop deletes the fields that concern only one connection or proxy (RFC 9110, section 7.6.1).
func RemoveHopByHop(header http.Header) {
	for name := range members(header["Connection"]) {
		delete(header, textproto.CanonicalMIMEHeaderKey(name))
	}
	remove(header, "Connection", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
		"Proxy-Authenticate", "Proxy-Authentication-Info", "Proxy-Authorization")
}

// remove deletes fields from a header. The names must be in canonical form.
func remove(header http.Header, names ...string) {
	for _, name := range names {
		delete(header, name)
	}
}

// members returns an iterator over the members of a comma-separated list.
func members(lines []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, line := range lines {
			for member := range strings.SplitSeq(line, ",") {
				member = trim(member)
				if member != "" && !yield(member) {
					return
				}
			}
		}
	}
}

// hasMember reports whether a comma-separated list has the given member, ignoring case.
func hasMember(lines []string, want string) bool {
	for member := range members(lines) {
		if strings.EqualFold(member, want) {
			return true
		}
	}
	return false
}

// groups parses Cache-Groups or Cache-Group-Invalidation, which are structured lists of strings (RFC 9875, sections 2
// and 3). If any part of the field is invalid, groups returns nil.
func groups(lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	list, err := httpsfv.UnmarshalList(lines)
	if err != nil {
		return nil
	}
	var found []string
	for _, member := range list {
		item, _ := member.(httpsfv.Item) // an inner list has no value
		name, ok := item.Value.(string)
		if !ok {
			return nil
		}
		found = append(found, name)
	}
	return found
}
