package config

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap/zapcore"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/sessionhttp"
	"klatch/internal/setting"
	"klatch/internal/tenant"
)

const defaultHTTPPort = "7070"

// coreGroups declares the core's settings. To add one, add a field to [Config] and an entry here, and run
// go generate ./cmd/klatch. Package sessiondb declares its own.
func (c *Config) coreGroups() []setting.Group {
	sessions, cookie := &c.Session, &c.Cookie
	return []setting.Group{
		{Topic: "node", Title: "Node", Settings: []setting.Setting{
			{Key: "name", Common: true, Value: nodeName(&c.Name),
				Help: "unique `name` of this node (default: the host name, plus a nonstandard HTTP port if gossip " +
					"is auto)"},
			{Key: "http", Default: "127.0.0.1:" + defaultHTTPPort, Common: true, Value: setting.Address(&c.HTTP),
				Help: "listen `address` of the application API"},
			{Key: "http-advertise", Needs: []string{"http"}, Value: Dialable(&c.HTTPAdvertise),
				Help: "`address` at which clients that discover this node reach its API, such as web1.example:7070 " +
					"(default: --http, with the IP address of --advertise in place of 0.0.0.0)"},
			{Key: "admin", Default: "127.0.0.1:7071", Common: true, Value: setting.Address(&c.Admin),
				Help: "listen `address` of the console, the admin API and the metrics"},
			{Key: "app", Value: setting.Address(&c.App),
				Help: "listen `address` of the test application"},
			{Key: "memory", Common: true, Value: memory(&c.Memory),
				Help: "memory budget in `bytes`; the embedded store can use 256MiB even with less " +
					"(default: 75% of the cgroup limit, or half of the machine's)"},
			{Key: "drain-grace", Default: "3s", Value: setting.Duration(&c.DrainGrace, 0, 10*time.Minute),
				Help: "`time` to keep serving after /readyz starts failing, so that load balancers can react"},
			{Key: "log.level", Default: "info", Value: setting.Choice(&c.LogLevel, map[string]zapcore.Level{
				"debug": zapcore.DebugLevel, "info": zapcore.InfoLevel, "warn": zapcore.WarnLevel,
				"error": zapcore.ErrorLevel}),
				Help: "minimum log `level`: debug, info, warn or error"},
			{Key: "log.format", Default: "console",
				Value: setting.Choice(&c.LogFormat, map[string]string{"console": "console", "json": "json"}),
				Help:  "log `format`: console or json"},
			{Key: "log.access", Default: "none",
				Value: setting.Choice(&c.AccessLog, map[string]string{
					"none": "none", "combined": "combined", "json": "json"}),
				Help: "`format` of the access log on standard output: combined, json or none"},
		}},
		{Topic: "cluster", Title: "Cluster and store", Settings: []setting.Setting{
			{Key: "store.url", Short: "store", Default: "sqlite:klatch-data/klatch.db", Common: true,
				Value: setting.Text(&c.Store),
				Help: "`URL` of the shared store: sqlite:PATH (one machine), cluster:DIR (embedded in the nodes), " +
					"postgres://HOSTS/DATABASE, etcd[s]://HOSTS, couchbase[s]://HOSTS/BUCKET or memory:"},
			{Key: "store.user", Value: setting.ValidText(&c.StoreUser, "a name without quotes", isUnquoted),
				Help: "store `user`"},
			{Key: "store.password-file", Value: setting.Path(&c.StorePasswordFile),
				Help: "`file` containing the store password; or set KLATCH_STORE_PASSWORD"},
			{Key: "store.key-file", Value: setting.Path(&c.StoreKeyFile),
				Help: "`file` containing the keys for encryption at rest. The first key encrypts; all keys decrypt"},
			{Key: "store.min-free", Default: "0", Value: setting.Size(&c.StoreMinFree, 0, setting.Unbounded),
				Help: "warn below this many free `bytes` on the SQLite volume; 0 means 5%, at most 1GiB"},
			{Key: "store.voters", Default: "5", Value: setting.ValueOf(&c.StoreVoters, "0, 1, 3 or 5", strconv.Atoi,
				func(n int) bool { return n == 0 || n == 1 || n == 3 || n == 5 }),
				Help: "maximum `number` of embedded Raft voters: 1, 3 or 5. With 0, this node holds no data"},
			{Key: "store.bootstrap", Needs: []string{"join"}, Value: nodeNames(&c.StoreBootstrap),
				Help: "`names` of the nodes that must all be running and empty for the first of them to start a new " +
					"embedded store. Without it, run klatch init"},
			{Key: "gossip", Default: "127.0.0.1:7946", Common: true, Value: gossipAddress(&c.Gossip),
				Help: "listen `address` for peers (TCP and UDP), auto or off. Remote seeds imply 0.0.0.0:7946; a " +
					"network store without seeds implies auto"},
			{Key: "advertise", Needs: []string{"gossip"}, Value: advertised(&c.Advertise),
				Help: "IP `address`, with an optional port, at which peers reach this node (default: --gossip)"},
			{Key: "join", Needs: []string{"gossip"}, Common: true,
				Value: setting.ListOf(&c.Join, "the machines of other nodes, such as web1,web2, "+
					"or their gossip addresses as host:port", cluster.SeedAddress),
				Help: "seed `hosts`, such as web1,web2:7900. Not needed with PostgreSQL, etcd or Couchbase"},
			{Key: "cluster", Default: "klatch", Value: setting.ValidText(&c.Cluster, "a name", isText),
				Help: "cluster `name`. Nodes of other clusters are rejected"},
			{Key: "secret-file", Common: true, Value: setting.Path(&c.SecretFile),
				Help: "`file` containing the cluster secret, which the first node creates (default: secret in the " +
					"store directory; a network store holds it itself)"},
		}},
		{Topic: "security", Title: "Security", Settings: []setting.Setting{
			{Key: "tls.cert", Reloaded: true, Value: setting.Paths(&c.TLSCert),
				Help: "PEM certificate `files` of the listeners, selected by SNI"},
			{Key: "tls.key", Reloaded: true, Value: setting.Paths(&c.TLSKey),
				Help: "PEM private key `files`, in the order of the certificates"},
			{Key: "api-tokens", Reloaded: true, Value: setting.Path(&c.APITokens),
				Help: "token `file` with one line per API client; see klatch token new"},
			{Key: "tls.client-ca", Reloaded: true, Value: setting.Path(&c.TLSClientCA),
				Help: "PEM `file` with the CA of client certificates, which replace tokens"},
			{Key: "insecure", Value: waivers(&c.Insecure),
				Help: "`protections` to waive on non-loopback listeners: http (TLS), api (tokens), or both"},
		}},
		{Topic: "sessions", Title: "Sessions", Settings: slices.Concat(sessions.Table(), []setting.Setting{
			{Key: "session.consistency", Default: "session", PerTenant: true,
				Value: setting.Choice(&sessions.Consistency, map[string]record.Level{
					"local": record.Local, "session": record.Session, "latest": record.Latest}),
				Help: "default consistency `level` of reads: local, session or latest"},
			{Key: "session.exclusive", PerTenant: true, MustAgree: true, Only: setting.Go,
				Value: patterns(&sessions.Exclusive, sessionhttp.ParseLockPatterns),
				Help:  "`patterns` of requests that lock the session even in optimistic mode: /cart/,POST /order/{id}"},
			{Key: "session.read-only", PerTenant: true, MustAgree: true, Only: setting.Go,
				Value: patterns(&sessions.ReadOnly, sessionhttp.ParsePatterns),
				Help:  "`patterns` of requests that neither write nor lock the session: GET /,/static/"},
			{Key: "cookie.name", Default: "klatch", PerTenant: true, MustAgree: true,
				Only:  setting.GoAndAPI,
				Value: setting.Text(&cookie.CookieName),
				Help:  "session cookie `name`, which the proxy also takes as the sign of a login"},
			{Key: "cookie.path", Default: "/", PerTenant: true, MustAgree: true,
				Only: setting.GoAndAPI,
				Value: setting.ValidText(&cookie.Path, "a path that begins with /", func(path string) bool {
					return strings.HasPrefix(path, "/")
				}),
				Help: "session cookie `path`"},
			{Key: "cookie.domain", PerTenant: true, MustAgree: true, Value: setting.Text(&cookie.Domain),
				Only: setting.GoAndAPI,
				Help: "session cookie `domain` (default: host-only)"},
			{Key: "cookie.secure", Default: "auto", PerTenant: true, MustAgree: true,
				Only: setting.GoAndAPI,
				Value: setting.Choice(&cookie.Secure, map[string]sessionhttp.Secure{
					"auto": sessionhttp.SecureAuto, "always": sessionhttp.SecureAlways,
					"never": sessionhttp.SecureNever}),
				Help: "`mode` of the Secure attribute: auto (if the client uses TLS), always or never"},
			{Key: "cookie.same-site", Default: "lax", PerTenant: true, MustAgree: true,
				Only: setting.GoAndAPI,
				Value: setting.Choice(&cookie.SameSite, map[string]http.SameSite{
					"lax": http.SameSiteLaxMode, "strict": http.SameSiteStrictMode, "none": http.SameSiteNoneMode}),
				Help: "`value` of the SameSite attribute: lax, strict or none"},
			{Key: "cookie.partitioned", Default: "false", PerTenant: true, MustAgree: true,
				Only:  setting.GoAndAPI,
				Value: setting.Bool(&cookie.Partitioned),
				Help:  "set the Partitioned attribute, for applications that other sites embed; implies Secure"},
		})},
		{Topic: "sites", Title: "Sites", Settings: []setting.Setting{
			{Key: "trusted-proxies", Value: setting.Networks(&c.TrustedProxies),
				Help: "`addresses` or networks of load balancers that may forward the client address"},
			{Key: "probe-prefix", Value: pathPrefix(&c.ProbePrefix),
				Help: "`path` under which a site's listeners serve /healthz and /readyz"},
			{Key: "client.min-rate", Default: "500", Value: setting.Number(&c.ClientMinRate, 0, setting.Unbounded),
				Help: "minimum `bytes` per second that a client transfers after 10s; 0 disables the check"},
		}},
		{Topic: "tenants", Title: "Tenants and limits", Settings: []setting.Setting{
			{Key: "host", MustAgree: true,
				Value: setting.List(&c.Hosts, "hosts such as shop.example or *.shop.example", tenant.ParseHosts),
				Help:  "`hosts` of the default tenant, such as *.shop.example (default: all unclaimed hosts)"},
			{Key: "quota.sessions", Default: "0", PerTenant: true, MustAgree: true,
				Value: setting.Size(&c.Quota.Sessions, 0, setting.Unbounded),
				Help:  "stored `bytes` of a tenant's sessions, and as many for a module's; 0 means unlimited"},
			{Key: "quota.documents", Default: "0", PerTenant: true, MustAgree: true,
				Value: setting.Size(&c.Quota.Documents, 0, setting.Unbounded),
				Help:  "stored `bytes` of a tenant's documents; 0 means unlimited"},
			{Key: "quota.idempotency", Default: "0", PerTenant: true, MustAgree: true,
				Value: setting.Size(&c.Quota.Idempotency, 0, setting.Unbounded),
				Help:  "stored `bytes` of a tenant's idempotency records; 0 means unlimited"},
			{Key: "limits.rate", Default: "0", PerTenant: true, Value: requestRate(&c.Limits.Rate),
				Help: "maximum `requests` per second, per tenant and node, and the largest burst; 0 means unlimited"},
			{Key: "limits.concurrent", Default: "0", PerTenant: true,
				Value: setting.Number(&c.Limits.Concurrent, 0, setting.Unbounded),
				Help:  "maximum `requests` in flight, per tenant and node; 0 means unlimited"},
		}},
		{Topic: "near-cache", Title: "Near cache", Settings: []setting.Setting{
			{Key: "near.max-age", Default: "30m", Value: setting.Duration(&c.Near.MaxAge, time.Second, 24*time.Hour),
				Help: "`age` after which an entry is revalidated against the store"},
			{Key: "near.stale-if-error", Default: "5m", Value: setting.Duration(&c.Near.StaleIfError, 0, 24*time.Hour),
				Help: "`time` for which entries are served during a store outage"},
			{Key: "near.prefer", Default: "consistency",
				Value: setting.Choice(&c.Near.PreferAvailability, map[string]bool{
					"consistency": false, "availability": true}),
				Help: "`priority` when only this node may have lost the store: consistency (503) or availability " +
					"(serve from memory, even revoked sessions)"},
			{Key: "near.replication", Default: "auto", MustAgree: true,
				Value: setting.Choice(&c.Near.Replication, replicationNames),
				Help: "`policy` for sending writes to the peers' near caches: auto (where it saves store reads), " +
					"always (also sticky sessions, for warm failover) or off"},
			{Key: "near.confirm-writes", Default: "false", MustAgree: true, Value: setting.Bool(&c.Near.ConfirmWrites),
				Help: "acknowledge a write only after each peer has confirmed it or bypasses its cache"},
		}},
	}
}
