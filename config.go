package klatch

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/internal/setting"
)

// Config configures an embedded node. The zero value runs a standalone node that opens no ports.
type Config struct {
	// Application names your program, such as "shop". Programs on one store share their sessions and users only if they
	// have the same name, so that a wiki's admin is not the shop's. It is required if Store is set, except to memory:.
	// It is also required if another program without a name has started in the same directory. Otherwise it is
	// "default", a name that also has the sessions for which nobody has named an application. Changing the name logs
	// everyone out. Documents and caches do not depend on it.
	Application string

	// Store is the store URL. Use sqlite:PATH for programs on a single host and memory: for tests. For multiple hosts,
	// use postgres://USER:PASSWORD@HOST/DATABASE, etcd://HOST or couchbase://USER:PASSWORD@HOST/BUCKET, and import the
	// driver, such as klatch/store/postgres. Programs with the same such URL form a cluster without further
	// configuration: the store lists their addresses and holds the cluster secret. The password is redacted in logs and
	// errors. The default is "sqlite:klatch-data/klatch.db".
	Store string

	// Join lists seed nodes by host, such as "web2", or by gossip address, such as "web2:7900". It is not needed
	// with PostgreSQL, etcd or Couchbase. With other stores, the first node writes the cluster secret to a file named
	// "secret" next to its store; copy that file to the other hosts.
	Join []string
	// Gossip is the TCP and UDP listen address for peer traffic, such as "0.0.0.0:7946", or "off".
	//
	// With PostgreSQL, etcd or Couchbase, the default is the address from which this host reaches the store, and the
	// first free port from 7946 to 7955. If the store is on loopback, so is the listener; set Gossip if that is a local
	// proxy for a remote database. With other stores, there is no listener by default. If Join is set, the default is a
	// free loopback port if all seeds are on this host, and "0.0.0.0:7946" otherwise.
	//
	// Programs that share a SQLite file find each other, without Join, if all set Gossip to "127.0.0.1:0".
	Gossip string
	// Name is the node's name, which must be unique in the cluster: 1 to 32 characters from a-z, 0-9 and "-". By
	// default, a random name is generated at each start.
	Name string

	// Servers, if set, adds the HTTP API, the console, the caching proxy and the Redis port; see New in package
	// klatch/server. It is required by any setting that opens a listener.
	Servers Servers

	// Idle is the session idle timeout. The default is 30 minutes; [session.Never] disables it.
	Idle time.Duration
	// FirstIdle caps Idle until the client's second request, so that the sessions of crawlers expire. The default is 24
	// hours; [session.Never] disables it.
	FirstIdle time.Duration
	// Absolute limits the lifetime of a session, regardless of activity. By default, there is no limit.
	Absolute time.Duration
	// Cookie configures the session cookie.
	Cookie Cookie
	// Locking selects the requests that lock their session.
	Locking Locking

	// OnError writes the response if [Node.Middleware] cannot load or save a request's session. Whatever the handler
	// wrote is discarded. [session.Status] returns a suitable status code for err. By default, browsers get a short
	// HTML page, and other clients a problem document (RFC 9457).
	OnError func(w http.ResponseWriter, r *http.Request, err error)

	// Settings holds any other settings by name, such as "session.max-bytes": "4MiB". They take precedence over the
	// fields above. See docs/reference/settings.md. Logs and the errors of stores call a setting by its flag, such as
	// --store.key-file.
	Settings map[string]string

	// Logger receives the node's logs. By default, warnings and errors go to [slog.Default].
	Logger *slog.Logger
}

// Cookie holds the attributes of the session cookie, which is always HttpOnly. All nodes should use the same ones.
type Cookie struct {
	Name     string        // the default is "klatch"
	Path     string        // the default is "/"
	Domain   string        // by default, only the host that set the cookie receives it
	Secure   Secure        // the default is SecureAuto
	SameSite http.SameSite // the default is http.SameSiteLaxMode

	// Partitioned gives the application a separate cookie in each site that embeds it (CHIPS). It implies Secure, and
	// is usually combined with http.SameSiteNoneMode.
	Partitioned bool
}

// Secure selects when the session cookie has the Secure attribute.
type Secure string

// The values of Cookie.Secure.
const (
	SecureAuto   Secure = "auto" // if the client uses TLS, directly or through a proxy that sets X-Forwarded-Proto
	SecureAlways Secure = "always"
	SecureNever  Secure = "never"
)

// Locking selects the requests that lock their session, and so run one at a time across all nodes. By default, none
// does: requests run concurrently, and their changes are merged.
//
// Patterns have the syntax of [http.ServeMux], such as "/cart/" or "POST /order/{id}". [Open] refuses one that would
// match no request, such as "/cart/:id".
type Locking struct {
	// All makes every request lock its session, except for those that match ReadOnly.
	All bool
	// Exclusive lists the patterns of requests that lock their session even if All is false. One without wildcards
	// also covers the paths below it, so "/cart" locks /cart/7.
	Exclusive []string
	// ReadOnly lists the patterns of requests that neither write nor lock their session.
	ReadOnly []string
	// Wait is the maximum time that a request waits for the lock. The default is 5 seconds.
	Wait time.Duration
}

// Servers is a *server.Server, which this package cannot name without linking the servers into every program. No other
// type can implement it.
type Servers interface {
	node.Sealed

	// Address returns the host and port of a listener, such as "admin", or "" if the node has no such listener.
	Address(listener string) string
}

// nodeConfig converts c to a node configuration. The error lists every invalid field.
func nodeConfig(c *Config) (config.Config, error) {
	return node.ServersOf(c.Servers).Schema().Build(func(cfg *config.Config) []error {
		cfg.Application = true
		cfg.FieldOf = fieldNamer(maps.Clone(c.Settings))
		cfg.Memory = 256 << 20
		// The program has its own HTTP listeners, and drains them itself.
		cfg.HTTP = ""
		cfg.Admin = ""
		cfg.DrainGrace = 0
		return slices.Concat(
			assignApplication(cfg, c), assignCluster(cfg, c), assignSessions(&cfg.Session, c),
			assignCookie(&cfg.Cookie, c),
		)
	}, c.Settings)
}

func assignApplication(cfg *config.Config, c *Config) (problems []error) {
	store := cmp.Or(c.Settings["store.url"], c.Store)
	var err error
	switch {
	case c.Application != "":
		cfg.SessionsOf, err = rules.NewApplication(c.Application)
	case store != "" && !strings.HasPrefix(store, "memory:"):
		err = errors.New(`name your program, such as "shop", or other programs on its store would accept its logins. ` +
			`The name "default" keeps the sessions of a program that has had none`)
	}
	if err != nil {
		problems = append(problems, fmt.Errorf("Application: %w", err)) //nolint:staticcheck // a field's name
	}
	return problems
}

func assignCluster(cfg *config.Config, c *Config) (problems []error) {
	cfg.Name = cmp.Or(c.Name, "go-"+strings.ToLower(rand.Text()[:10]))
	cfg.Store, cfg.StoreUser, cfg.StorePassword = splitUser(cmp.Or(c.Store, cfg.Store))
	// An element may be a list or empty, as the value of an environment variable often is.
	for _, seed := range setting.Split(strings.Join(c.Join, ",")) {
		address, err := cluster.SeedAddress(seed)
		if err != nil {
			problems = append(problems,
				fmt.Errorf("%s %q: use a host, such as web2, or a gossip address as host:port", fields["join"], seed))
			continue
		}
		cfg.Join = append(cfg.Join, address)
	}
	cfg.Gossip = c.gossip(cmp.Or(c.Settings["store.url"], cfg.Store))
	return problems
}

// gossip returns the listen address for peer traffic, or "" for none.
func (c *Config) gossip(store string) string {
	switch {
	case c.Gossip == "off":
		return ""
	case c.Gossip != "":
		return c.Gossip
	case slices.ContainsFunc(c.Join, config.IsRemote):
		return "0.0.0.0:7946"
	case len(c.Join) > 0:
		return "127.0.0.1:0"
	case config.StoreServers(store) != nil:
		return config.AutoGossip
	}
	return ""
}

func assignSessions(s *config.SessionConfig, c *Config) (problems []error) {
	s.Idle = cmp.Or(c.Idle, s.Idle)
	s.FirstIdle = cmp.Or(c.FirstIdle, s.FirstIdle)
	s.Absolute = cmp.Or(c.Absolute, s.Absolute)
	s.LeaseWait = cmp.Or(c.Locking.Wait, s.LeaseWait)
	if c.Locking.All {
		s.Locking = rules.Exclusive
	}
	var err error
	if s.Exclusive, err = sessionhttp.ParseLockPatterns(c.Locking.Exclusive...); err != nil {
		problems = append(problems, fmt.Errorf("Locking.Exclusive: %w", err))
	}
	if s.ReadOnly, err = sessionhttp.ParsePatterns(c.Locking.ReadOnly...); err != nil {
		problems = append(problems, fmt.Errorf("Locking.ReadOnly: %w", err))
	}
	return problems
}

func assignCookie(p *sessionhttp.Policy, c *Config) (problems []error) {
	p.OnError = c.OnError
	p.CookieName = cmp.Or(c.Cookie.Name, p.CookieName)
	p.Path = cmp.Or(c.Cookie.Path, p.Path)
	p.Domain = c.Cookie.Domain
	p.Partitioned = c.Cookie.Partitioned
	switch mode := c.Cookie.SameSite; mode {
	case 0, http.SameSiteDefaultMode:
	case http.SameSiteLaxMode, http.SameSiteStrictMode, http.SameSiteNoneMode:
		p.SameSite = mode
	default:
		problems = append(problems, fmt.Errorf("Cookie.SameSite %d: use a constant of package net/http", mode))
	}
	switch mode := c.Cookie.Secure; mode {
	case "", SecureAuto:
	case SecureAlways:
		p.Secure = sessionhttp.SecureAlways
	case SecureNever:
		p.Secure = sessionhttp.SecureNever
	default:
		problems = append(problems, fmt.Errorf("Cookie.Secure %q: use SecureAuto, SecureAlways or SecureNever", mode))
	}
	return problems
}

// splitUser extracts the credentials from a store URL, since the node takes them separately. A malformed URL is
// returned unchanged, for the driver to reject.
func splitUser(store string) (rest, user string, password config.Secret) {
	scheme, address, _ := strings.Cut(store, "://")
	login, host, found := strings.Cut(address, "@")
	parsed, err := url.Parse("//" + login + "@host") // url.Parse rejects multiple hosts, so parse only the credentials.
	if !found || err != nil || parsed.User == nil || parsed.Host != "host" {
		return store, "", ""
	}
	text, _ := parsed.User.Password()
	return scheme + "://" + host, parsed.User.Username(), config.Secret(text)
}

// fields maps the settings that the node's errors can mention to the fields of Config.
var fields = map[string]string{
	"store.url": "Store", "join": "Join", "gossip": "Gossip", "name": "Name",
	"session.idle": "Idle", "session.first-idle": "FirstIdle", "session.absolute": "Absolute",
	"session.lock-wait": "Locking.Wait", "cookie.*": "Cookie", "cookie.path": "Cookie.Path",
}

// fieldNamer returns a function that says where a setting is in a Config with the given Settings.
func fieldNamer(settings map[string]string) func(key string) string {
	return func(key string) string {
		if _, overridden := settings[key]; overridden || fields[key] == "" {
			return fmt.Sprintf("Settings[%q]", key)
		}
		return fields[key]
	}
}

// newLogger returns the logger that c selects.
func newLogger(c *Config) *zap.Logger {
	if c.Logger != nil {
		return zap.New(slogCore{handler: c.Logger.Handler()})
	}
	return zap.New(slogCore{handler: slog.Default().Handler()}, zap.IncreaseLevel(zap.WarnLevel))
}

// slogCore adapts a slog.Handler to zapcore.Core.
type slogCore struct{ handler slog.Handler }

var _ zapcore.Core = slogCore{}

// Enabled implements zapcore.LevelEnabler.
func (c slogCore) Enabled(level zapcore.Level) bool {
	return c.handler.Enabled(context.Background(), slogLevel(level))
}

// With implements zapcore.Core.
func (c slogCore) With(fields []zapcore.Field) zapcore.Core {
	return slogCore{c.handler.WithAttrs(attributes(fields))}
}

// Check implements zapcore.Core.
func (c slogCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(entry.Level) {
		return checked.AddCore(entry, c)
	}
	return checked
}

// Write implements zapcore.Core.
func (c slogCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	record := slog.NewRecord(entry.Time, slogLevel(entry.Level), "klatch: "+entry.Message, 0)
	record.AddAttrs(attributes(fields)...)
	return c.handler.Handle(context.Background(), record)
}

// Sync implements zapcore.Core.
func (slogCore) Sync() error { return nil }

// slogLevel converts a zap level to a slog level. Info, warn and error are 0, 1 and 2 in zap, and 0, 4 and 8 in slog.
func slogLevel(level zapcore.Level) slog.Level { return slog.Level(4 * level) }

func attributes(fields []zapcore.Field) []slog.Attr {
	all := make([]slog.Attr, 0, len(fields))
	for _, field := range fields {
		one := zapcore.NewMapObjectEncoder()
		field.AddTo(one)
		for name, value := range one.Fields {
			all = append(all, slog.Any(name, value))
		}
	}
	return all
}
