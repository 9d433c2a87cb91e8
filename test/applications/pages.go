package applications

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/clock"
	"klatch/internal/testkit/payload"
	"klatch/internal/testkit/testcluster"
)

// ExpressPages is an application whose pages only read a cache, for benchmarks and overload tests. CACHE names its
// library, such as klatch, and CATALOG is the URL of the [Catalog] from which it loads values. It has these routes:
//
//	GET    /page?keys=A,B[&many=1]   reads the keys in turn, or with one call, and returns their versions as JSON
//	DELETE /page[?key=]              invalidates a key, or the whole cache
//	POST   /call?op=&prefix=&count=  calls the cache for the keys prefix0, prefix1 and so on, and returns a number
//
// The parameter cache selects another cache than "products". A load passes the page's query on to the catalog, with
// only the missing keys. With invalidate=KEY, a page also invalidates that key.
//
// The values of /call are not from the catalog: each is a random text whose length is the parameter size. The ops are:
//
//	get                       reads without a load function, and returns the number of hits
//	load                      reads with a load function, and returns the number of loads
//	set, delete, invalidate   return 0
//	none                      returns 0, and makes no call
//
// SESSIONS selects a session store: klatch, redis or memory. It adds these routes:
//
//	POST     /session          creates a session with a counter and 20 attributes of 100 bytes
//	GET, PUT /session          returns the counter, which PUT increments; fails without a session
//	GET, PUT /session/page?…   reads or increments the counter, and then does what GET /page does
//	POST     /user?name=       logs in
//	GET      /user             returns the name of the user
//	DELETE   /user             logs out
var ExpressPages = Application{Name: "express-pages", Command: expressPagesCommand}

func expressPagesCommand(t testing.TB, s *Server) *exec.Cmd {
	cmd := exec.Command("node", s.find(t, "test/applications/express/pages.cjs"))
	cmd.Dir = s.find(t, ".")
	cmd.Env = append(cmd.Environ(),
		"NODE_PATH=clients/node/node_modules:bin/keyv/node_modules:bin/alternatives/node/node_modules")
	return cmd
}

// DjangoPages is like [ExpressPages], without GET /user and the parameter cache. With the parameter put=1, a page does
// not give the cache a load function: it gets each key, and puts it after a miss. /call has two more ops: zero creates
// counters, and incr increments them and returns the last sum.
var DjangoPages = Application{Name: "django-pages", Command: djangoPagesCommand}

func djangoPagesCommand(t testing.TB, s *Server) *exec.Cmd {
	return pythonCommand(t, s, "django",
		"gunicorn", s.threadsFlag(), "--keep-alive", keepAliveSeconds, "--bind", s.Address, "pages:wsgi")
}

// SpringPages is like [DjangoPages], on Spring MVC and Tomcat. It has no counters, no calls for many keys, and cannot
// invalidate the whole cache. Spring Boot's own variables select its library, as in SPRING_CACHE_TYPE=caffeine. Its
// sessions are Tomcat's own, in memory.
var SpringPages = springPages("--klatch.sessions.enabled=false", "spring-session")

// These are like [SpringPages], with the sessions on Spring Session.
var (
	SpringPagesOnRedis  = springPages("--klatch.sessions.enabled=false")
	SpringPagesOnKlatch = springPages("--klatch.user-attribute=user", "redis", "lettuce")
)

// springPages returns the application with one more setting, and without some libraries, as for stackJars.
func springPages(setting string, without ...string) Application {
	return Application{Name: "spring-pages", Command: func(t testing.TB, s *Server) *exec.Cmd {
		return springPagesCommand(t, s, setting, without)
	}}
}

func springPagesCommand(t testing.TB, s *Server, setting string, without []string) *exec.Cmd {
	caffeine := find(t, "bin/alternatives/java/caffeine-*.jar")
	classPath := append(stackJars(t, "tomcat3", append(without, "spring-security")...),
		caffeine, find(t, clientJar), testcluster.Binary(t, "applications/caches"))
	cmd := exec.Command("java", "-Xmx256m", "-cp", strings.Join(classPath, ":"), "-Djava.io.tmpdir="+t.TempDir(),
		"-XX:-UseDynamicNumberOfCompilerThreads", // the benchmark watches their CPU time, so none may exit
		"caches.Pages", "--spring.application.name=pages", setting, "--server.tomcat.max-keep-alive-requests=-1",
		"--server.tomcat.keep-alive-timeout="+keepAliveSeconds+"s",
		"--server.address="+s.host(), "--server.port="+testcluster.Port(s.Address))
	cmd.Dir = t.TempDir()
	return cmd
}

// Catalog is the database behind [ExpressPages]. GET /?keys=A,B returns a JSON object with a value for each key, which
// has its version and about 1 KB of rows. The parameter size asks for another number of bytes. With delay, such as 2s,
// the response waits after the versions have been read. A Catalog is safe for concurrent use.
type Catalog struct {
	URL string

	mu       sync.Mutex
	versions map[string]int
	loads    map[string]int
	allLoads int
}

// StartCatalog serves a catalog until the test ends. All keys exist, and start at version 0.
func StartCatalog(t testing.TB) *Catalog {
	c := &Catalog{versions: map[string]int{}, loads: map[string]int{}}
	server := httptest.NewServer(http.HandlerFunc(c.serve))
	t.Cleanup(func() {
		server.CloseClientConnections() // ends the delays
		server.Close()
	})
	c.URL = server.URL
	return c
}

func (c *Catalog) serve(w http.ResponseWriter, r *http.Request) {
	size, err := strconv.Atoi(r.FormValue("size"))
	if err != nil {
		size = 900 // the last row ends at about 1,000 bytes
	}
	rows := payload.Realistic(1, size)
	values := map[string]json.RawMessage{}
	c.mu.Lock()
	for key := range strings.SplitSeq(r.FormValue("keys"), ",") {
		c.loads[key]++
		c.allLoads++
		values[key] = fmt.Appendf(nil, `{"key":%q,"version":%d,"rows":%s}`, key, c.versions[key], rows)
	}
	c.mu.Unlock()
	delay, _ := time.ParseDuration(r.FormValue("delay")) // 0 if absent
	if clock.Sleep(r.Context(), delay) == nil {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(values) // fails only if the application is gone
	}
}

// Change increments the version of a key, and returns the new one.
func (c *Catalog) Change(key string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.versions[key]++
	return c.versions[key]
}

// AllLoads is like [Catalog.Loads] for all keys.
func (c *Catalog) AllLoads() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.allLoads
}

// Loads returns how many loads of the keys have begun.
func (c *Catalog) Loads(keys ...string) (sum int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		sum += c.loads[key]
	}
	return sum
}
