package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"time"

	"klatch/internal/config"
	"klatch/internal/setting"
	"klatch/module/proxy/internal/changefeed"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/origins"
	"klatch/module/proxy/internal/rules"
)

// memoryPart is the divisor of the memory setting that gives the default size of the cache.
const memoryPart = 4

// settings is the module's section of the configuration. The help texts in Groups document the fields.
type settings struct {
	Listen            string
	Origin            *origins.List // nil if there is none
	OriginHealth      string        // path; empty for no active health checks
	OriginTimeout     time.Duration
	OriginConnections int
	Rules             *rules.List // not inherited: they may hold the default tenant's origins and credentials
	PurgeFrom         []netip.Prefix
	Cache             cacheSettings
	Changes           feedSettings

	defaultOrigin string // see ForOrigin
}

// cacheSettings configures the proxy's cache.
type cacheSettings struct {
	Policy         httpcache.Options
	MaxBytes       uint64
	MaxObjectBytes int
	Disk           string
	DiskBytes      int64
	Details        bool
}

// feedSettings configures the origin database's change feed.
type feedSettings struct {
	Feed            *url.URL // nil disables the change feed
	CredentialsFile string   // shared by all tenants' feeds
	Match           string   // empty matches all documents
	URLs            []string
	User            string
}

// Groups implements config.Section.
func (s *settings) Groups() []setting.Group {
	const year = 365 * 24 * time.Hour
	cache, changes := &s.Cache, &s.Changes
	proxy := []string{"proxy.listen"}
	feed := []string{"changes.feed"}
	return []setting.Group{
		{Topic: "proxy", Title: "Caching proxy", Settings: []setting.Setting{
			{Key: "proxy.listen", Short: "proxy", Needs: []string{"origin.url", "host"}, Common: true,
				Value: setting.Address(&s.Listen),
				Help:  "listen `address` of the caching proxy; requires --origin or --host"},
			{Key: "origin.url", Short: "origin", Default: s.defaultOrigin, Needs: proxy, PerTenant: true, Common: true,
				Value: originList(&s.Origin),
				Help:  "`URLs` of the origin servers, such as http://127.0.0.1:3000 or unix:/run/app.sock"},
			{Key: "origin.health", Needs: proxy, PerTenant: true, Value: requestTarget(&s.OriginHealth),
				Help: "`path` for a health check of each origin every 2s, such as /healthz"},
			{Key: "origin.timeout", Default: "1m", Needs: proxy,
				Value: setting.Duration(&s.OriginTimeout, time.Millisecond, time.Hour),
				Help:  "maximum `time` to wait for the origin's response header, and for more of a body"},
			{Key: "origin.connections", Default: "4096", Needs: proxy,
				Value: setting.Number(&s.OriginConnections, 1, setting.Unbounded),
				Help:  "maximum `number` of requests per origin address; others wait up to 5 s, then get 503"},
			{Key: rulesKey, Needs: proxy, PerTenant: true, NotInherited: true, MustAgree: true, Live: true,
				Value: setting.Structured(&s.Rules, rules.Parse),
				Help:  "cache rules, as a `YAML` list; reloaded from --config, and not inherited by tenants"},
			{Key: "purge-from", Needs: proxy, Value: setting.Networks(&s.PurgeFrom),
				Help: "`addresses` or networks that may send PURGE, BAN and EXPLAIN"},
			{Key: "cache.max-bytes", Default: "0", Needs: proxy,
				Value: setting.Size(&cache.MaxBytes, 0, setting.Unbounded),
				Help:  "`bytes` of --memory for cached responses, at most half; 0 means a quarter"},
			{Key: "cache.max-object-bytes", Default: "8MiB", Needs: proxy,
				Value: setting.Size(&cache.MaxObjectBytes, 1, 1<<30),
				Help:  "maximum size of a cached response, in `bytes`; larger ones are passed through"},
			{Key: "cache.disk", Needs: proxy, Value: setting.Path(&cache.Disk),
				Help: "`directory` of the disk cache, which persists across restarts"},
			{Key: "cache.disk-bytes", Default: "1GiB", Needs: []string{"cache.disk"},
				Value: setting.Size(&cache.DiskBytes, 1<<20, setting.Unbounded),
				Help:  "maximum size of the disk cache in `bytes`"},
			{Key: "cache.error-ttl", Default: "0s", Needs: proxy, MustAgree: true,
				Value: setting.Duration(&cache.Policy.ErrorLifetime, 0, year),
				Help:  "maximum `time` to cache errors such as 503; one client's error then reaches others"},
			{Key: "cache.surrogate", Needs: proxy, MustAgree: true, Value: setting.Text(&cache.Policy.Surrogate),
				Help: "the proxy's `name` in the origin's Surrogate-Control header (default: ignore the header)"},
			{Key: "cache.details", Default: "false", Needs: proxy, Value: setting.Bool(&cache.Details),
				Help: "reveal to clients which node responded and why a response was not cached"},
		}},
		{Topic: "couchdb", Title: "CouchDB change feed", Settings: []setting.Setting{
			{Key: "changes.feed", PerTenant: true, NotInherited: true, Value: setting.Parsed(&changes.Feed, parseFeed),
				Help: "`URL` of the CouchDB database whose changes purge cached responses"},
			{Key: "changes.credentials-file", Value: setting.Path(&changes.CredentialsFile),
				Help: "`file` with a line per database server: http://127.0.0.1:5984 USER:PASSWORD"},
			{Key: "changes.match", PerTenant: true, Needs: feed, NotInherited: true, MustAgree: true,
				Value: setting.Text(&changes.Match),
				Help:  "regular `expression` that selects document IDs; the templates can use its groups"},
			{Key: "changes.urls", PerTenant: true, Needs: feed, NotInherited: true, MustAgree: true,
				Value: setting.Phrases(&changes.URLs, "paths such as /shop/$0", setting.EachValid(isOnePath)),
				Help:  "`templates` of the paths to purge for a document (default: /DATABASE/$0)"},
			{Key: "changes.user", PerTenant: true, Needs: feed, NotInherited: true, MustAgree: true,
				Value: setting.Text(&changes.User),
				Help:  "`template` for the user ID of a document's owner, such as $1"},
		}},
	}
}

// Listeners implements config.Listening.
func (s *settings) Listeners() []config.Listener {
	return []config.Listener{{Key: listener, Address: s.Listen}}
}

// TakeMemory implements config.MemoryUser.
func (s *settings) TakeMemory(total uint64) uint64 {
	s.Cache.MaxBytes = cmp.Or(s.Cache.MaxBytes, total/memoryPart)
	if !s.enabled() {
		return 0
	}
	return s.Cache.MaxBytes
}

// enabled reports whether the node runs the proxy.
func (s *settings) enabled() bool { return s.Listen != "" || s.Origin != nil }

// Problems implements config.Checker.
func (s *settings) Problems(c *config.Config) (all []error) {
	for _, origin := range s.Origin.URLs() {
		if l := ownListener(c, origin); l != nil {
			all = append(all, fmt.Errorf("%s %s is the address of %s of this node: "+
				"name the server behind the proxy", c.Ref("origin"), origin, c.Ref(l.Key)))
		}
	}
	if s.Cache.MaxBytes < 1<<20 || s.Cache.MaxBytes > c.Memory/2 {
		all = append(all, fmt.Errorf("%s %d: use from 1MiB to half of %s, which is %dMiB",
			c.Ref("cache.max-bytes"), s.Cache.MaxBytes, c.Ref("memory"), c.Memory>>20))
	}
	if _, err := s.Changes.Mapping(); err != nil {
		all = append(all, err)
	}
	return all
}

// TenantProblems implements config.TenantChecker.
func (s *settings) TenantProblems() []error {
	changes := &s.Changes
	if changes.Feed == nil && (changes.Match+changes.User != "" || len(changes.URLs) > 0) {
		return []error{errors.New("changes.* does nothing without changes.feed: set that too, or leave out the others")}
	}
	_, err := changes.Mapping()
	return []error{err}
}

// ownListener returns this node's listener that the origin points at, or nil. Such an origin would cause a proxy loop.
func ownListener(c *config.Config, origin *url.URL) *config.Listener {
	for _, l := range c.HTTPListeners() {
		host, port, _ := net.SplitHostPort(l.Address) // invalid addresses are reported separately
		ip := net.ParseIP(host)
		here := config.IsLoopback(origin.Host) && (host == "" || ip.IsUnspecified() || config.IsLoopback(l.Address))
		if port == origin.Port() && port != "0" && l.Key != "app" && (here || host == origin.Hostname()) {
			return &l
		}
	}
	return nil
}

// Mapping returns the mapping from documents to URLs, or nil if there is no feed.
func (c *feedSettings) Mapping() (*changefeed.Mapping, error) {
	if c.Feed == nil {
		return nil, nil
	}
	urls := c.URLs
	if len(urls) == 0 {
		urls = []string{"/" + path.Base(c.Feed.Path) + "/$0"}
	}
	m, err := changefeed.NewMapping(cmp.Or(c.Match, ".*"), urls, c.User)
	if err != nil {
		return nil, fmt.Errorf("--changes.match, --changes.urls: %w", err)
	}
	return m, nil
}

// originList accepts a comma-separated list of origins.
func originList(field **origins.List) setting.Value {
	v := setting.Parsed(field, func(text string) (*origins.List, error) { return origins.Parse(text) })
	v.IsList = true
	v.HasSpaces = true // the path of a socket may have them
	return v
}

// isOnePath reports whether text is neither empty nor a list without commas, such as "/a/$0 /b/$0".
func isOnePath(text string) bool {
	return text != "" && !strings.ContainsAny(text, " \t") && !strings.Contains(text, ";/")
}

// requestTarget accepts a path with an optional query, or an empty value.
func requestTarget(field *string) setting.Value {
	asIs := func(text string) (string, error) { return text, nil }
	return setting.ValueOf(field, "a path such as /healthz", asIs, func(text string) bool {
		_, err := url.ParseRequestURI(text)
		return text == "" || err == nil && text[0] == '/' && !strings.Contains(text, " ")
	})
}

// parseFeed parses the URL of a database, or an empty value for none. The error does not echo the input, which may
// contain a password.
func parseFeed(text string) (*url.URL, error) {
	if text == "" {
		return nil, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" ||
		strings.Trim(u.Path, "/") == "" {
		return nil, errors.New("use the URL of a database, such as http://127.0.0.1:5984/shop; " +
			"user and password belong in --changes.credentials-file")
	}
	return u, nil
}
