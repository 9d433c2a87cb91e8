package config

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap/zapcore"

	"klatch/internal/record/near"
	"klatch/internal/session"
	"klatch/internal/tenant"
)

//go:generate go test -run ^TestTheReferenceListsTheSettings$ . -update

// groups declares all settings. To add one, add a field to [Config] and an entry here, and run go generate ./internal/config.
func (c *Config) groups() []group {
	sessions, cookie, cache, copies, changes, limits := &c.Session, &c.Cookie, &c.Cache, &c.Near, &c.Changes, &c.Limits
	return []group{
		{"This node", []Setting{
			{Key: "name", Value: nodeName(&c.Name),
				Help: "`name` of this node, which no other node of the cluster has (default: the name of the machine)"},
			{Key: "http", Default: "127.0.0.1:7070", Value: address(&c.HTTP),
				Help: "`address` of the API for applications"},
			{Key: "admin", Default: "127.0.0.1:7071", Value: address(&c.Admin),
				Help: "`address` of the API for operators, and of the metrics"},
			{Key: "app", Value: address(&c.App),
				Help: "`address` of the test application (default: none)"},
			{Key: "drain-grace", Default: "3s", Value: duration(&c.DrainGrace, 0, 10*time.Minute),
				Help: "`time` for which a node that leaves still serves after /readyz says not-ready, so that balancers notice"},
			{Key: "log-level", Default: "info", Value: choice(&c.LogLevel, map[string]zapcore.Level{
				"debug": zapcore.DebugLevel, "info": zapcore.InfoLevel, "warn": zapcore.WarnLevel, "error": zapcore.ErrorLevel}),
				Help: "lowest `level` that is logged: debug, info, warn or error"},
			{Key: "log-format", Default: "console", Value: choice(&c.LogFormat, map[string]string{"console": "console", "json": "json"}),
				Help: "`format` of the log: console or json"},
			{Key: "access-log", Default: "none", Value: choice(&c.AccessLog, map[string]string{"none": "none", "combined": "combined", "json": "json"}),
				Help: "`format` of a log of all requests on the standard output: combined (as Apache and nginx write it), json or none"},
		}},
		{"The cluster and its store", []Setting{
			{Key: "store", Default: "sqlite:klatch-data/klatch.db", Value: text(&c.Store),
				Help: "`URL` of the store, the same for all nodes: sqlite:PATH for nodes on one machine, cluster:DIR for nodes that keep the data themselves, postgres://HOST,…/DATABASE, etcd://HOST,… (etcds:// for TLS), couchbase://HOST,…/BUCKET (couchbases:// for TLS), or memory: for a test"},
			{Key: "store-user", Value: text(&c.StoreUser),
				Help: "`user` of the store. The password comes from KLATCH_STORE_PASSWORD or --store-password-file, never from the URL"},
			{Key: "store-password-file", Value: text(&c.StorePasswordFile),
				Help: "`file` with the password of the store"},
			{Key: "store-key-file", Value: text(&c.StoreKeyFile),
				Help: "`file` with keys that encrypt the records in the store. The first key encrypts, and all decrypt"},
			{Key: "store-min-free", Default: "0", Value: size(&c.StoreMinFree, 0, unbounded),
				Help: "free `bytes` on the disk of a SQLite store below which /readyz and the log warn; 0 for 5 % of the disk, at most 1GiB"},
			{Key: "store.voters", Default: "5", Value: valueOf(&c.StoreVoters, "0, 1, 3 or 5", strconv.Atoi,
				func(n int) bool { return n == 0 || n == 1 || n == 3 || n == 5 }),
				Help: "largest `number` of nodes that vote in a store cluster:DIR: 1, 3 or 5. " +
					"As many more, but at most 3, hold the data as spares. " +
					"Other nodes use the data over the network. With 0, this node never holds data"},
			{Key: "store.replace-after", Default: "10m", Value: duration(&c.StoreReplaceAfter, time.Second, 365*24*time.Hour),
				Help: "`time` for which such a node may be away after a crash before another node takes its place"},
			{Key: "gossip", Default: "127.0.0.1:7946", Value: address(&c.Gossip),
				Help: "`address` for the messages of the other nodes, by TCP and UDP (default if --join names other machines: 0.0.0.0:7946)"},
			{Key: "advertise", Needs: []string{"gossip"}, Value: advertised(&c.Advertise),
				Help: "IP `address` at which the other nodes reach this one, with a port if that differs from " +
					"the port of --gossip (default: the address of --gossip)"},
			{Key: "join", Needs: []string{"gossip"}, Value: list(&c.Join, "the machines of other nodes, such as web1,web2, or their gossip addresses as host:port", seedAddresses),
				Help: "`machines` of other nodes, such as web1,web2,web3; this one may be among them. Add a port if it is not 7946: web1:7900"},
			{Key: "cluster", Default: "klatch", Value: valueOf(&c.Cluster, "a name", asIs, isText),
				Help: "`name` of the cluster. Nodes of other clusters are refused"},
			{Key: "secret-file", Value: text(&c.SecretFile),
				Help: "`file` with the cluster's secret, the same for all nodes; the first node makes it (default: secret in the directory of the store, else in klatch-data)"},
		}},
		{"Scheduled backups", []Setting{
			{Key: "backup.dir", Value: text(&c.Backup.Dir),
				Help: "`directory` for scheduled backups of the store; nodes may share one (default: no backups)"},
			{Key: "backup.every", Default: "24h", Needs: []string{"backup.dir"},
				Value: duration(&c.Backup.Every, time.Second, 365*24*time.Hour),
				Help:  "`time` between two backups"},
			{Key: "backup.keep", Default: "7", Needs: []string{"backup.dir"}, Value: number(&c.Backup.Keep, 1, 10_000),
				Help: "`number` of backups to keep; older ones are deleted after a new one is complete"},
		}},
		{"Security", []Setting{
			{Key: "tls-cert", Reloaded: true, Value: list(&c.TLSCert, "paths of files", each(isText)),
				Help: "PEM `files` with the certificates of the HTTP listeners, one for each set of names"},
			{Key: "tls-key", Reloaded: true, Value: list(&c.TLSKey, "paths of files", each(isText)),
				Help: "PEM `files` with the keys of the certificates, in the same order"},
			{Key: "api-tokens", Reloaded: true, Value: text(&c.APITokens),
				Help: "`file` with a line for each caller of the API; klatch token new makes the lines"},
			{Key: "tls-client-ca", Reloaded: true, Value: text(&c.TLSClientCA),
				Help: "PEM `file` with the authority of callers that show a certificate in place of a token"},
			{Key: "insecure", Value: list(&c.Insecure, "http (no TLS), api (no tokens), or both: --insecure=http,api", each(func(what string) bool { return InsecureRisk(what) != "" })),
				Help: "`protections` that listeners beyond loopback may lack: http (TLS), api (tokens), or both"},
		}},
		{"Clients of Redis", []Setting{
			{Key: "redis", Value: address(&c.Redis),
				Help: "`address` for clients of Redis, such as 127.0.0.1:6380 (default: none)"},
			{Key: "redis-sessions", Needs: []string{"redis"}, Value: list(&c.RedisSessions, "patterns of keys with their form, such as sess:*=json", sessionPatterns),
				Help: "`keys` with whole sessions in JSON, such as sess:*=json for express-session: parallel changes are merged, and no session comes back after a logout"},
			{Key: "redis-consistency", Needs: []string{"redis"}, Value: list(&c.RedisConsistency, "patterns of keys with confirm, latest or async, such as cache:*=async", consistencyRules),
				Help: "`keys` whose writes are answered before the other nodes know of them (cache:*=async), or whose reads always ask the store (cart:*=latest)"},
		}},
		{"Sessions", []Setting{
			{Key: "session.idle", Default: "30m", PerTenant: true, Value: lifetime(&sessions.Idle),
				Help: "`time` after which an unused session ends, or never"},
			{Key: "session.first-idle", Default: "10m", PerTenant: true, Value: lifetime(&sessions.FirstIdle),
				Help: "the same `time` for visitors that have not come back yet, such as robots"},
			{Key: "session.absolute", Default: "never", PerTenant: true, Value: lifetime(&sessions.Absolute),
				Help: "`time` after which a session ends, even if it is in use, or never"},
			{Key: "session.max-bytes", Default: "1MiB", PerTenant: true, Value: size(&sessions.MaxBytes, 1<<10, 16<<20),
				Help: "largest size of one session in `bytes`"},
			{Key: "session.per-user", Default: "1000", PerTenant: true, Value: number(&sessions.MaxSessions, 1, 10_000),
				Help: "`number` of sessions that one user may have"},
			{Key: "session.over-limit", Default: "drop-oldest", PerTenant: true, Value: choice(&sessions.OverLimit, map[string]session.OverLimit{
				"drop-oldest": session.DropOldest, "refuse": session.Refuse}),
				Help: "what a login above that number does, by `mode`: drop-oldest ends the user's oldest session, refuse fails"},
			{Key: "session.consistency", Default: "session", PerTenant: true, Value: choice(&sessions.Consistency, map[string]near.Level{
				"local": near.Local, "session": near.Session, "latest": near.Latest}),
				Help: "default `level` of reads: local, session or latest"},
			{Key: "session.write-behind", Default: "false", PerTenant: true, Value: yesNo(&sessions.WriteBehind),
				Help: "acknowledge session writes before the store has them; a crash may lose them"},
			{Key: "session.conflict", Default: "merge", PerTenant: true, Value: choice(&sessions.Conflict, map[string]session.Conflict{
				"merge": session.Merge, "strict": session.Strict}),
				Help: "what happens if two requests change one attribute, by `mode`: merge (the last one wins) or strict (the second one fails)"},
			{Key: "session.locking", Default: "optimistic", PerTenant: true, Value: choice(&sessions.Locking, map[string]session.Locking{
				"optimistic": session.Optimistic, "exclusive": session.Exclusive}),
				Help: "how requests of one session run, by `mode`: optimistic (side by side) or exclusive (one at a time)"},
			{Key: "session.exclusive", PerTenant: true, Value: patterns(&sessions.Exclusive),
				Help: "`patterns` of requests that run one at a time although locking is optimistic: /cart/,POST /order/{id}"},
			{Key: "session.read-only", PerTenant: true, Value: patterns(&sessions.ReadOnly),
				Help: "`patterns` of requests that change no session and wait for no lock: GET /,/static/"},
			{Key: "session.lease-wait", Default: "5s", PerTenant: true, Value: duration(&sessions.LeaseWait, 0, session.MaxLeaseWait),
				Help: "`time` that a request waits for a session that another one has locked"},
			{Key: "session.mode", Default: "non-sticky", PerTenant: true, Value: choice(&sessions.Sticky, map[string]bool{
				"non-sticky": false, "sticky": true}),
				Help: "how the balancer sends requests, by `mode`: non-sticky (to any node) or sticky (all requests of a session to one node)"},
			{Key: "cookie.name", Default: "klatch", PerTenant: true, Value: text(&cookie.CookieName),
				Help: "`name` of the cookie"},
			{Key: "cookie.path", Default: "/", PerTenant: true, Value: valueOf(&cookie.Path, "a path that begins with /", asIs, func(path string) bool { return strings.HasPrefix(path, "/") }),
				Help: "`path` of the cookie"},
			{Key: "cookie.domain", PerTenant: true, Value: text(&cookie.Domain),
				Help: "`domain` of the cookie (default: the host that set it)"},
			{Key: "cookie.secure", Default: "auto", PerTenant: true, Value: choice(&cookie.Secure, map[string]session.Secure{
				"auto": session.SecureAuto, "always": session.SecureAlways, "never": session.SecureNever}),
				Help: "whether the cookie has the attribute Secure, by `mode`: auto (if the client came by TLS), always or never"},
			{Key: "cookie.same-site", Default: "lax", PerTenant: true, Value: choice(&cookie.SameSite, map[string]http.SameSite{
				"lax": http.SameSiteLaxMode, "strict": http.SameSiteStrictMode, "none": http.SameSiteNoneMode}),
				Help: "`mode` of the attribute SameSite: lax, strict or none"},
		}},
		{"The caching proxy", []Setting{
			{Key: "proxy", Needs: []string{"origin", "host"}, Value: address(&c.Proxy),
				Help: "`address` of the proxy (default: none). It needs --origin, or --host if only tenants have origins"},
			{Key: "origin", Needs: []string{"proxy"}, PerTenant: true,
				Value: httpURL(&c.Origin, "a URL such as http://127.0.0.1:3000, without user, password and query", func(*url.URL) bool { return true }),
				Help:  "`URL` of the server behind the proxy, such as http://127.0.0.1:3000"},
			{Key: "origin-timeout", Default: "1m", Needs: []string{"proxy"}, Value: duration(&c.OriginTimeout, time.Millisecond, time.Hour),
				Help: "`time` that the origin may take until it begins to answer"},
			{Key: "origin-connections", Default: "4096", Needs: []string{"proxy"}, Value: number(&c.OriginConnections, 1, unbounded),
				Help: "`connections` to one origin at a time; further requests wait for 5 s and get 503"},
			{Key: "trusted-proxies", Needs: []string{"proxy"}, Value: networks(&c.TrustedProxies),
				Help: "`addresses` or networks of the balancers in front, which tell the proxy the client's address (default: none)"},
			{Key: "purge-from", Needs: []string{"proxy"}, Value: networks(&c.PurgeFrom),
				Help: "`addresses` or networks that may send PURGE (default: none)"},
			{Key: "client.min-rate", Default: "500", Value: number(&c.ClientMinRate, 0, unbounded),
				Help: "`bytes` per second that a client must send or take after the first 10 s; 0 for any rate"},
			{Key: "cache.max-bytes", Default: "256MiB", Needs: []string{"proxy"}, Value: size(&cache.MaxBytes, 1<<20, unbounded),
				Help: "memory for responses, in `bytes`"},
			{Key: "cache.max-object-bytes", Default: "8MiB", Needs: []string{"proxy"}, Value: size(&cache.MaxObjectBytes, 1, 1<<30),
				Help: "largest response that is kept, in `bytes`; larger ones pass through"},
			{Key: "cache.disk", Needs: []string{"proxy"}, Value: text(&cache.Disk),
				Help: "`directory` that keeps responses over a restart, if they were asked for twice (default: none)"},
			{Key: "cache.disk-bytes", Default: "1GiB", Needs: []string{"cache.disk"}, Value: size(&cache.DiskBytes, 1<<20, unbounded),
				Help: "largest size of that directory in `bytes`"},
			{Key: "cache.default-ttl", Default: "0s", Needs: []string{"proxy"}, Value: duration(&cache.Policy.DefaultLifetime, 0, 365*24*time.Hour),
				Help: "`time` for which a response stays fresh if the origin does not say; only for requests without credentials"},
			{Key: "cache.error-ttl", Default: "0s", Needs: []string{"proxy"}, Value: duration(&cache.Policy.ErrorLifetime, 0, 365*24*time.Hour),
				Help: "longest `time` for which errors such as 503 are kept if the origin allows it; strangers can provoke errors, which others then get"},
			{Key: "cache.ignore-cookies", Needs: []string{"proxy"}, Value: list(&cache.Policy.IgnoreCookies, "names of cookies, or patterns such as _ga*", each(isCookiePattern)),
				Help: "`names` of cookies that say nothing about the user, such as _ga* for all that begin so"},
			{Key: "cache.share-cookies", Default: "false", Needs: []string{"proxy"}, Value: yesNo(&cache.Policy.ShareCookies),
				Help: "keep responses with Set-Cookie even if the origin does not allow it"},
			{Key: "cache.targets", Default: "Klatch-Cache-Control,CDN-Cache-Control", Needs: []string{"proxy"}, Value: list(&cache.Policy.Targets, "names of header fields", each(isText)),
				Help: "response `fields` that come before Cache-Control, the strongest first"},
			{Key: "cache.surrogate", Needs: []string{"proxy"}, Value: text(&cache.Policy.Surrogate),
				Help: "`name` of the proxy in the origin's Surrogate-Control (default: that field is ignored)"},
			{Key: "cache.details", Default: "false", Needs: []string{"proxy"}, Value: yesNo(&cache.Details),
				Help: "tell clients which node answered, and why a response is not kept"},
		}},
		{"A CouchDB behind the proxy, whose changes purge cached responses", []Setting{
			{Key: "changes.feed", PerTenant: true, Value: httpURL(&changes.Feed,
				"the URL of a database, such as http://127.0.0.1:5984/shop; user and password belong into --changes.credentials-file",
				func(u *url.URL) bool { return strings.Trim(u.Path, "/") != "" }),
				Help: "`URL` of the database"},
			{Key: "changes.credentials-file", Value: text(&changes.CredentialsFile),
				Help: "`file` for the databases of all tenants, with lines such as: http://127.0.0.1:5984 USER:PASSWORD"},
			{Key: "changes.match", PerTenant: true, Needs: []string{"changes.feed"}, Value: text(&changes.Match),
				Help: "regular `expression` for the ids of documents, with groups for the templates (default: all documents)"},
			{Key: "changes.urls", PerTenant: true, Needs: []string{"changes.feed"}, Value: list(&changes.URLs, "paths such as /shop/$0", each(isText)),
				Help: "`templates` of a document's paths (default: /DATABASE/$0)"},
			{Key: "changes.user", PerTenant: true, Needs: []string{"changes.feed"}, Value: text(&changes.User),
				Help: "`template` of the user who owns a document, such as $1"},
		}},
		{"Tenants and limits", []Setting{
			{Key: "host", Value: list(&c.Hosts, "hosts such as shop.example or *.shop.example", tenant.ParseHosts),
				Help: "`hosts` of the default tenant, such as shop.example,*.shop.example (default: all that no tenant has)"},
			{Key: "limits.rate", Default: "0", PerTenant: true, Value: requestRate(&limits.Rate),
				Help: "`requests` per second for each tenant on this node; 0 for any number"},
			{Key: "limits.burst", Default: "0", PerTenant: true, Value: number(&limits.Burst, 0, unbounded),
				Help: "`requests` at once above that rate; 0 for those of one second"},
			{Key: "limits.concurrent", Default: "0", PerTenant: true, Value: number(&limits.Concurrent, 0, unbounded),
				Help: "`requests` that each tenant may have under way on this node; 0 for any number"},
		}},
		{"Copies of sessions and documents in memory", []Setting{
			{Key: "near.max-bytes", Default: "256MiB", Value: size(&copies.MaxBytes, 1<<20, unbounded),
				Help: "memory for all copies, in `bytes`"},
			{Key: "near.share", Default: "0", PerTenant: true, Value: size(&copies.Share, 0, unbounded),
				Help: "`bytes` of memory for each tenant alone, besides that"},
			{Key: "near.max-age", Default: "1m", Value: duration(&copies.MaxAge, time.Second, 24*time.Hour),
				Help: "`age` above which a copy is checked against the store before its next use"},
			{Key: "near.outage", Default: "5m", Value: duration(&copies.Outage, 0, 24*time.Hour),
				Help: "`time` beyond that age for which copies still answer while the store does not"},
			{Key: "near.prefer", Default: "consistency", Value: choice(&copies.PreferAvailability, map[string]bool{
				"consistency": false, "availability": true}),
				Help: "`priority` in a store outage if other nodes may still write: consistency (fail with 503) or " +
					"availability (serve from memory, even sessions that were logged out)"},
			{Key: "coherence.rate", Default: "0", Value: number(&c.CoherenceRate, 0, 1000),
				Help: "`number` of copies that are compared with the store each second; see klatch check"},
		}},
	}
}
