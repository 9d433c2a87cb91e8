package klatch

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/session"
)

// Config configures the node that a program runs. The zero value works: it is a single node that opens no port.
type Config struct {
	// Store is the URL of the store. Use sqlite:PATH for programs on one machine, and memory: for tests. For several machines,
	// use couchbase://USER:PASSWORD@HOST/BUCKET and import klatch/store/couchbase. Logs and errors do not show the password.
	// Default "sqlite:klatch-data/klatch.db".
	Store string

	// Join lists the machines of other nodes, such as "web2", or their Gossip addresses, such as "web2:7900". All nodes of a cluster need the same secret. The first node
	// writes it into the file secret beside its store. Copy this file to the other machines. Default: none.
	Join []string
	// Gossip is the address where this node receives messages from other nodes, by TCP and UDP. The default depends on Join. If
	// Join is empty, the node opens no port. If all nodes in Join are on this machine, it opens a free port for this machine
	// only. Otherwise it uses "0.0.0.0:7946".
	Gossip string
	// Name is the name of this node: 1 to 32 of the characters a-z, 0-9 and -. Each node of a cluster needs its own name.
	// Default: a new name at each start.
	Name string

	// Servers adds the HTTP API, the console, the caching proxy and the Redis port: use New of package klatch/server.
	// Origin and the settings that open a listener require it. Default: none.
	Servers Servers
	// Origin is the URL of the server behind the proxy of Servers, such as "http://127.0.0.1:3000". Default: none.
	Origin string

	// Idle is the time after which an unused session ends. Default half an hour. [session.Never] means no limit.
	Idle time.Duration

	// Settings holds any other settings of docs/reference/settings.md by their names, such as "cookie.secure": "always" or
	// "session.max-bytes": "4MiB".
	Settings map[string]string

	// Logger receives the log of the node. Default: warnings and errors go to slog.Default().
	Logger *slog.Logger
	// Zap receives the log instead of Logger, if it is set.
	Zap *zap.Logger
}

// Servers is implemented by the Server of package klatch/server.
type Servers interface {
	Hooks() node.Servers
}

// node returns the configuration of the node. The error names all wrong settings.
func (c *Config) node() (config.Config, error) {
	store, user, password := splitUser(c.Store)
	// The node opens no HTTP listeners, because the program has its own.
	texts := map[string]string{
		"name": "go-" + strings.ToLower(rand.Text()[:10]), "http": "", "admin": "", "gossip": "", "drain-grace": "0s",
		"near.max-bytes": "64MiB",
	}
	if len(c.Join) > 0 {
		texts["gossip"] = "0.0.0.0:7946"
		if !slices.ContainsFunc(c.Join, isElsewhere) {
			texts["gossip"] = "127.0.0.1:0"
		}
	}
	for key, text := range map[string]string{
		"store": store, "store-user": user, "name": c.Name, "gossip": c.Gossip, "join": strings.Join(c.Join, ","),
	} {
		if text != "" {
			texts[key] = text
		}
	}
	switch {
	case c.Idle == session.Never:
		texts["session.idle"] = "never"
	case c.Idle != 0:
		texts["session.idle"] = c.Idle.String()
	}
	maps.Copy(texts, c.Settings)
	var problems []error
	var origin *url.URL
	if c.Origin != "" {
		var err error
		if origin, err = url.Parse(c.Origin); err != nil {
			problems = append(problems, fmt.Errorf("--origin: %w", err))
		}
	}
	cfg, err := config.Parse(texts, problems...)
	cfg.StorePassword, cfg.Origin = password, origin
	return cfg, err
}

// isElsewhere reports whether an address may be on another machine.
func isElsewhere(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address // it has no port
	}
	return host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// splitUser removes the user and the password from the URL of a store, because a node gets them separately. If it cannot parse
// the URL, it returns the URL unchanged, and the driver reports the error.
func splitUser(store string) (rest, user string, password config.Secret) {
	scheme, address, _ := strings.Cut(store, "://")
	login, host, found := strings.Cut(address, "@")
	parsed, err := url.Parse("//" + login + "@host") // url.Parse does not accept several hosts, so it gets only the login
	if !found || err != nil || parsed.User == nil || parsed.Host != "host" {
		return store, "", ""
	}
	text, _ := parsed.User.Password()
	return scheme + "://" + host, parsed.User.Username(), config.Secret(text)
}

// openError is the error of [Open]. Its text names the fields of [Config] instead of the flags of klatch serve.
type openError struct{ cause error }

// fields maps the flags of klatch serve to the fields of Config.
var fields = map[string]string{
	"--store": "Store", "--join": "Join", "--gossip": "Gossip", "--name": "Name", "--session.idle": "Idle", "--origin": "Origin",
}

var flag = regexp.MustCompile(`--[a-z][a-z.-]*[a-z]`)

func (e openError) Error() string {
	return "klatch: " + flag.ReplaceAllStringFunc(e.cause.Error(), func(name string) string {
		if field := fields[name]; field != "" {
			return field
		}
		return fmt.Sprintf("Settings[%q]", name[2:])
	})
}

func (e openError) Unwrap() error { return e.cause }

// logger returns the logger of the node.
func (c *Config) logger() *zap.Logger {
	switch {
	case c.Zap != nil:
		return c.Zap
	case c.Logger != nil:
		return zap.New(slogCore{handler: c.Logger.Handler()})
	default:
		return zap.New(slogCore{handler: slog.Default().Handler()}, zap.IncreaseLevel(zap.WarnLevel))
	}
}

// slogCore writes the entries of a zap.Logger to a slog.Handler.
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

// slogLevel converts a level of zap to a level of slog. Info, warning and error are 0, 1 and 2 in zap, and 0, 4 and 8 in slog.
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
