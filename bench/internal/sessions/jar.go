package sessions

import (
	"net/http"
	"strconv"
	"strings"
	"sync"
)

// jar holds the cookies that the children of a parent thread share.
type jar struct {
	mu     sync.Mutex
	values map[string]string // by name
}

// get returns the Cookie header, and the session version in it, if any.
func (j *jar) get() (header string, version uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var pairs []string
	for name, value := range j.values {
		pairs = append(pairs, name+"="+value)
		version = max(version, versionOf(value))
	}
	return strings.Join(pairs, "; "), version
}

// put stores a cookie, unless the jar has a newer version: responses may arrive out of order. An equal version replaces
// the cookie, because its route may have changed.
func (j *jar) put(c *http.Cookie) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.values == nil {
		j.values = map[string]string{}
	}
	if versionOf(c.Value) >= versionOf(j.values[c.Name]) {
		j.values[c.Name] = c.Value
	}
}

// versionOf returns the version in a cookie of the form SECRET~VERSION.ROUTE, or 0 for any other cookie.
func versionOf(value string) uint64 {
	_, rest, _ := strings.Cut(value, "~")
	digits, _, _ := strings.Cut(rest, ".")
	version, _ := strconv.ParseUint(digits, 10, 64)
	return version
}
