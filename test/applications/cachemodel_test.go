//go:build e2e && linux

package applications

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// The application under test has a database of numbered rows, each of which holds only a version, and two caches.
const (
	products = "products" // a product is loaded from one row
	pages    = "pages"    // a page is built from other cached values
)

// entry names a cached value.
type entry struct {
	cache, key string
	row        int
	parts      []entry // the cached values from which it is built, all in one cache; nil for a product
}

func product(row int) entry { return entry{products, fmt.Sprint(row), row, nil} }

// productPage shows two products. Rows 0 and 1 are on each other's page, as are 2 and 3, and so on.
func productPage(row int) entry {
	return entry{pages, fmt.Sprint(row), row, []entry{product(row), product(row ^ 1)}}
}

// translatedPage is built from another key of its own cache.
func translatedPage(row int) entry {
	return entry{pages, fmt.Sprint(row, "/de"), row, []entry{productPage(row)}}
}

func (e entry) String() string { return e.cache + "/" + e.key }

func rowTag(row int) string { return fmt.Sprint("row:", row) }

// cachedValue is what a load returns, or a write stores.
type cachedValue struct {
	Entry    string      `json:"entry"`
	Load     string      `json:"load"`     // the ID of the load, for the trace
	Versions map[int]int `json:"versions"` // of the rows from which it is built, directly or not
	Tags     []string    `json:"tags"`     // one for each of those rows
	Padding  string      `json:"padding"`
	// Integer makes an application with counters store only this number.
	Integer int64 `json:"integer,omitempty"`
}

// invalidation returns the command that invalidates all values of a cache that are built from a row.
type invalidation func(cache string, row int) cacheCommand

func byKey(cache string, row int) cacheCommand {
	keys := []string{product(row).key}
	if cache == pages {
		keys = append(keys, productPage(row^1).key, translatedPage(row).key, translatedPage(row^1).key)
	}
	return cacheCommand{Op: "invalidate", Cache: cache, Args: keys}
}

func byTag(cache string, row int) cacheCommand {
	return cacheCommand{Op: "invalidateTag", Cache: cache, Args: []string{rowTag(row)}}
}

func byCache(cache string, _ int) cacheCommand {
	return cacheCommand{Op: "invalidateAll", Cache: cache}
}

// minVersions has the oldest version of each row that the values of each cache may be built from.
type minVersions map[cacheRow]int

type cacheRow struct {
	cache string
	row   int
}

// catalog is the application's database, and the record of what has happened to it and to the caches.
type catalog struct {
	mu          sync.Mutex
	versions    map[int]int // by row
	invalidated minVersions // according to the invalidations that have succeeded
	counts      map[string]int
	trace       []traceLine
}

type traceLine struct {
	row  int // or allRows
	text string
}

const allRows = -1

func newCatalog() *catalog {
	return &catalog{versions: map[int]int{}, invalidated: minVersions{}, counts: map[string]int{}}
}

// version reads a row.
func (c *catalog) version(row int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.versions[row]
}

// commit changes a row, and returns its new version.
func (c *catalog) commit(row int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.versions[row]++
	return c.versions[row]
}

// require records that requests which begin from now on must get at least that version.
func (c *catalog) require(at cacheRow, version int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.invalidated[at] = max(c.invalidated[at], version)
}

// required returns the versions for a request that begins now.
func (c *catalog) required() minVersions {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.invalidated)
}

// add adds to a statistic, and returns its sum.
func (c *catalog) add(name string, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[name] += n
	return c.counts[name]
}

func (c *catalog) count(name string) int { return c.add(name, 0) }

func (c *catalog) logf(row int, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trace = append(c.trace, traceLine{row, time.Now().Format("15:04:05.000 ") + fmt.Sprintf(format, args...)})
}

// traceOf returns the latest events of a row, and of the other row on its pages.
func (c *catalog) traceOf(row int) string {
	const maxLines = 60
	c.mu.Lock()
	defer c.mu.Unlock()
	var lines []string
	for _, line := range slices.Backward(c.trace) {
		if len(lines) < maxLines && slices.Contains([]int{row, row ^ 1, allRows}, line.row) {
			lines = append(lines, line.text)
		}
	}
	slices.Reverse(lines)
	return strings.Join(lines, "\n")
}
