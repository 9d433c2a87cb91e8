package sessions

import (
	"strconv"
	"strings"
	"sync"
)

// jar holds the session cookie that the children of a parent thread share.
type jar struct {
	mu      sync.Mutex
	value   string
	version uint64
}

func (j *jar) get() (value string, version uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.value, j.version
}

// put stores a cookie of the form SECRET~VERSION.ROUTE, unless the jar has a newer version: responses may arrive out of
// order. An equal version replaces the cookie, because its route may have changed.
func (j *jar) put(value string) {
	_, rest, _ := strings.Cut(value, "~")
	digits, _, _ := strings.Cut(rest, ".")
	version, _ := strconv.ParseUint(digits, 10, 64) // 0 if there is none
	j.mu.Lock()
	defer j.mu.Unlock()
	if version >= j.version {
		j.value, j.version = value, version
	}
}
