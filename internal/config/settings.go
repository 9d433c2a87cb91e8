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
		{Title: "Node", Settings: []setting.Setting{
			{Key: "name", Value: nodeName(&c.Name),
				Help: "`name` of this node, unique in the cluster (default: the host name; if gossip is auto, " +
					"followed by the HTTP port unless that is 7070)"},
			{Key: "http", Default: "127.0.0.1:" + defaultHTTPPort, Value: setting.Address(&c.HTTP),
				Help: "listen `address` of the application API"},
			{Key: "admin", Default: "127.0.0.1:7071", Value: setting.Address(&c.Admin),
				Help: "listen `address` of the admin API, its web pages and the metrics"},
			{Key: "app", Value: setting.Address(&c.App),
				Help: "listen `address` of the test application (default: none)"},
			{Key: "memory", Value: memory(&c.Memory),
				Help: "memory of this node in `bytes`, from which all caches and buffers are sized (default: 75 % of " +
					"the cgroup limit, or else half of the machine's memory)"},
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
				Help: "`format` of the access log on standard output: " +
					"combined (as in Apache and nginx), json or none"},
		}},
		{Title: "Cluster and store", Settings: []setting.Setting{
			{Key: "store.url", Short: "store", Default: "sqlite:klatch-data/klatch.db", Value: setting.Text(&c.Store),
				Help: "store `URL`, the same on all nodes: sqlite:PATH (one machine), cluster:DIR (embedded in the " +
					"nodes), postgres://HOST,…/DATABASE, etcd://HOST,… (etcds:// for TLS), " +
					"couchbase://HOST,…/BUCKET (couchbases:// for TLS), or memory: (for tests)"},
			{Key: "store.user", Value: setting.Text(&c.StoreUser),
				Help: "store `user`. The password comes from KLATCH_STORE_PASSWORD or --store.password-file, never " +
					"from the URL"},
			{Key: "store.password-file", Value: setting.Text(&c.StorePasswordFile),
				Help: "`file` containing the store password"},
			{Key: "store.key-file", Value: setting.Text(&c.StoreKeyFile),
				Help: "`file` containing the keys for encryption at rest. The first key encrypts; all keys decrypt"},
			{Key: "store.min-free", Default: "0", Value: setting.Size(&c.StoreMinFree, 0, setting.Unbounded),
				Help: "warn in /readyz and the log when free space on the SQLite volume drops below this many " +
					"`bytes`; 0 means 5 % of the disk, at most 1GiB"},
			{Key: "store.voters", Default: "5", Value: setting.ValueOf(&c.StoreVoters, "0, 1, 3 or 5", strconv.Atoi,
				func(n int) bool { return n == 0 || n == 1 || n == 3 || n == 5 }),
				Help: "maximum `number` of Raft voters in the embedded store (1, 3 or 5). The same number of " +
					"additional nodes, up to 3, are spares; the rest are clients. With 0, this node never holds data"},
			{Key: "gossip", Default: "127.0.0.1:7946", Value: gossipAddress(&c.Gossip),
				Help: "listen `address` for peer traffic, TCP and UDP, or off. With PostgreSQL, etcd or Couchbase " +
					"and no seeds, the default is auto: the address that reaches the store, and the first free " +
					"port from 7946 to 7955. With seeds on other machines, the default is 0.0.0.0:7946"},
			{Key: "advertise", Needs: []string{"gossip"}, Value: advertised(&c.Advertise),
				Help: "IP `address`, and optionally port, at which peers reach this node (default: the address of " +
					"--gossip)"},
			{Key: "join", Needs: []string{"gossip"},
				Value: setting.ListOf(&c.Join, "the machines of other nodes, such as web1,web2, "+
					"or their gossip addresses as host:port", cluster.SeedAddress),
				Help: "seed `hosts`, such as web1,web2,web3; may include this node. Add a port if it is not 7946: " +
					"web1:7900. Not needed with PostgreSQL, etcd or Couchbase"},
			{Key: "cluster", Default: "klatch", Value: setting.ValidText(&c.Cluster, "a name", isText),
				Help: "cluster `name`. Nodes of other clusters are rejected"},
			{Key: "secret-file", Value: setting.Text(&c.SecretFile),
				Help: "`file` containing the cluster secret, the same on all nodes; the first node creates it " +
					"(default: secret in the store directory. PostgreSQL, etcd and Couchbase hold the secret " +
					"themselves)"},
		}},
		{Title: "Security", Settings: []setting.Setting{
			{Key: "tls.cert", Reloaded: true, Value: setting.Words(&c.TLSCert, "paths of files", isText),
				Help: "PEM certificate `files` of the listeners, selected by SNI"},
			{Key: "tls.key", Reloaded: true, Value: setting.Words(&c.TLSKey, "paths of files", isText),
				Help: "PEM private key `files`, in the order of the certificates"},
			{Key: "api-tokens", Reloaded: true, Value: setting.Text(&c.APITokens),
				Help: "token `file` with one line per API client; see klatch token new"},
			{Key: "tls.client-ca", Reloaded: true, Value: setting.Text(&c.TLSClientCA),
				Help: "PEM `file` with the CA for clients that authenticate by certificate instead of a token"},
			{Key: "insecure",
				Value: setting.Words(&c.Insecure, "http (no TLS), api (no tokens), or both: --insecure=http,api",
					func(what string) bool { return InsecureRisk(what) != "" }),
				Help: "`protections` to waive on non-loopback listeners: http (TLS), api (tokens), or both"},
		}},
		{Title: "Sessions", Settings: slices.Concat(sessions.Table(), []setting.Setting{
			{Key: "session.consistency", Default: "session", PerTenant: true,
				Value: setting.Choice(&sessions.Consistency, map[string]record.Level{
					"local": record.Local, "session": record.Session, "latest": record.Latest}),
				Help: "default consistency `level` of reads: local, session or latest"},
			{Key: "session.exclusive", PerTenant: true, MustAgree: true, Value: patterns(&sessions.Exclusive),
				Help: "`patterns` of requests that lock the session even in optimistic mode: /cart/,POST /order/{id}"},
			{Key: "session.read-only", PerTenant: true, MustAgree: true, Value: patterns(&sessions.ReadOnly),
				Help: "`patterns` of requests that neither write nor lock the session: GET /,/static/"},
			{Key: "cookie.name", Default: "klatch", PerTenant: true, MustAgree: true,
				Value: setting.Text(&cookie.CookieName),
				Help:  "session cookie `name`"},
			{Key: "cookie.path", Default: "/", PerTenant: true, MustAgree: true,
				Value: setting.ValidText(&cookie.Path, "a path that begins with /", func(path string) bool {
					return strings.HasPrefix(path, "/")
				}),
				Help: "session cookie `path`"},
			{Key: "cookie.domain", PerTenant: true, MustAgree: true, Value: setting.Text(&cookie.Domain),
				Help: "session cookie `domain` (default: host-only)"},
			{Key: "cookie.secure", Default: "auto", PerTenant: true, MustAgree: true,
				Value: setting.Choice(&cookie.Secure, map[string]sessionhttp.Secure{
					"auto": sessionhttp.SecureAuto, "always": sessionhttp.SecureAlways,
					"never": sessionhttp.SecureNever}),
				Help: "`mode` of the Secure attribute: auto (if the client uses TLS), always or never"},
			{Key: "cookie.same-site", Default: "lax", PerTenant: true, MustAgree: true,
				Value: setting.Choice(&cookie.SameSite, map[string]http.SameSite{
					"lax": http.SameSiteLaxMode, "strict": http.SameSiteStrictMode, "none": http.SameSiteNoneMode}),
				Help: "`value` of the SameSite attribute: lax, strict or none"},
			{Key: "cookie.partitioned", Default: "false", PerTenant: true, MustAgree: true,
				Value: setting.Bool(&cookie.Partitioned),
				Help:  "set the Partitioned attribute, for applications that other sites embed; implies Secure"},
		})},
		{Title: "Sites", Settings: []setting.Setting{
			{Key: "trusted-proxies", Value: setting.Networks(&c.TrustedProxies),
				Help: "`addresses` or networks of load balancers that are trusted to forward the client address " +
					"(default: none)"},
			{Key: "probe-prefix", Value: pathPrefix(&c.ProbePrefix),
				Help: "`path` under which the listeners for a site's visitors serve /healthz and /readyz, " +
					"so that the site can have its own (default: none)"},
			{Key: "client.min-rate", Default: "500", Value: setting.Number(&c.ClientMinRate, 0, setting.Unbounded),
				Help: "minimum transfer rate of a client after the first 10 s, in `bytes` per second; 0 disables " +
					"the check"},
		}},
		{Title: "Tenants and limits", Settings: []setting.Setting{
			{Key: "host", MustAgree: true,
				Value: setting.List(&c.Hosts, "hosts such as shop.example or *.shop.example", tenant.ParseHosts),
				Help: "`hosts` of the default tenant, such as shop.example,*.shop.example (default: all hosts that " +
					"no tenant claims)"},
			{Key: "quota.sessions", Default: "0", PerTenant: true, MustAgree: true,
				Value: setting.Size(&c.Quota.Sessions, 0, setting.Unbounded),
				Help: "store space for a tenant's sessions, and as much again for those that a module keeps, in " +
					"`bytes`; 0 means unlimited"},
			{Key: "quota.documents", Default: "0", PerTenant: true, MustAgree: true,
				Value: setting.Size(&c.Quota.Documents, 0, setting.Unbounded),
				Help:  "store space for a tenant's documents, in `bytes`; 0 means unlimited"},
			{Key: "quota.idempotency", Default: "0", PerTenant: true, MustAgree: true,
				Value: setting.Size(&c.Quota.Idempotency, 0, setting.Unbounded),
				Help:  "store space for a tenant's idempotency records, in `bytes`; 0 means unlimited"},
			{Key: "limits.rate", Default: "0", PerTenant: true, Value: requestRate(&c.Limits.Rate),
				Help: "maximum `requests` per second, per tenant and node, and the largest burst; 0 means unlimited"},
			{Key: "limits.concurrent", Default: "0", PerTenant: true,
				Value: setting.Number(&c.Limits.Concurrent, 0, setting.Unbounded),
				Help:  "maximum `requests` in flight, per tenant and node; 0 means unlimited"},
		}},
		{Title: "Near cache", Settings: []setting.Setting{
			{Key: "near.max-age", Default: "30m", Value: setting.Duration(&c.Near.MaxAge, time.Second, 24*time.Hour),
				Help: "`age` after which an entry is revalidated against the store"},
			{Key: "near.stale-if-error", Default: "5m", Value: setting.Duration(&c.Near.StaleIfError, 0, 24*time.Hour),
				Help: "`time` for which entries are served during a store outage"},
			{Key: "near.prefer", Default: "consistency",
				Value: setting.Choice(&c.Near.PreferAvailability, map[string]bool{
					"consistency": false, "availability": true}),
				Help: "`priority` when this node cannot reach the store but its peers may: consistency (fail with " +
					"503) or availability (serve from memory, possibly including revoked sessions)"},
			{Key: "replication", Default: "auto", MustAgree: true,
				Value: setting.Choice(&c.Replication, replicationNames),
				Help: "`policy` for sending writes to the peers' near caches: auto (where it saves store reads), " +
					"always (also sticky sessions, for warm failover) or off"},
			{Key: "near.confirm-writes", Default: "false", MustAgree: true, Value: setting.Bool(&c.Near.ConfirmWrites),
				Help: "acknowledge a write only after all healthy peers have confirmed its invalidation, so that " +
					"every later read sees it; costs a network round trip"},
		}},
	}
}
