// Package config declares, parses and validates the settings of a node.
//
// Each setting is declared once, in settings.go. Flags, environment variables, the configuration file, per-tenant
// overrides and the reference documentation are all derived from that table.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/cluster"
	"klatch/httpcache"
	"klatch/internal/cache/purge"
	"klatch/internal/keyspace"
	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/sys/disk"
	"klatch/internal/tenant"
	"klatch/store"
)

// ErrInvalid is returned for an invalid configuration.
var ErrInvalid = errors.New("invalid configuration")

// Config is the configuration of a node. Start from [Default]. The help texts in settings.go explain the fields.
type Config struct {
	Name             string
	HTTP             string
	Admin            string
	Redis            string
	RedisSessions    []string // patterns of keys with sessions in JSON
	RedisConsistency []keyspace.Rule
	App              string
	DrainGrace       time.Duration
	LogLevel         zapcore.Level    // minimum level of log lines; the caller of Start sets it in the logger
	LogLevels        *zap.AtomicLevel // changes the level while the node runs; nil: the console cannot change it
	LogFormat        string
	AccessLog        string // none, combined or json

	Store             string
	StoreUser         string
	StorePassword     Secret // from KLATCH_STORE_PASSWORD; not a setting, because --print-config prints all settings
	StorePasswordFile string
	StoreKeyFile      string
	StoreMinFree      int64
	StoreVoters       int
	StoreReplaceAfter time.Duration
	Gossip            string
	Advertise         string
	Join              []string
	Cluster           string
	SecretFile        string

	TLSCert     []string
	TLSKey      []string
	TLSClientCA string
	APITokens   string
	Insecure    []string

	Session SessionConfig
	Cookie  session.MiddlewareOptions // only the attributes of the cookie; the node sets the other fields
	Hosts   tenant.Hosts
	Limits  tenant.Limits

	Proxy             string
	Origin            *url.URL // nil: no origin
	OriginTimeout     time.Duration
	OriginConnections int
	TrustedProxies    []netip.Prefix
	PurgeFrom         []netip.Prefix
	ClientMinRate     int
	Cache             CacheConfig
	Changes           ChangesConfig

	Application bool // the node runs inside a Go program; see proto.NodeMeta

	Access io.Writer            // gets the access log; required if AccessLog is not none
	Traces trace.TracerProvider // gets the spans of requests; nil: none are made

	// Transport replaces the gossip socket, so that tests can run whole nodes in virtual time. It cannot be combined
	// with the embedded store.
	Transport cluster.Transport

	Backup BackupConfig

	Near          NearConfig
	CoherenceRate int

	// StoreReplaced is true if this node follows one that stopped because of node.Node.StoreReplaced.
	StoreReplaced bool

	given map[string]string // the texts that Parse got for settings that tenants can have too; see Explain
}

// SessionConfig configures sessions.
type SessionConfig struct {
	session.Settings
	Exclusive   session.Patterns
	ReadOnly    session.Patterns
	Consistency record.Level
}

// CacheConfig configures the cache of the proxy.
type CacheConfig struct {
	Policy         httpcache.Options
	MaxBytes       uint64
	MaxObjectBytes int
	Disk           string
	DiskBytes      int64
	Details        bool
}

// ChangesConfig configures the change feed of the database behind the proxy.
type ChangesConfig struct {
	Feed            *url.URL // nil: no change feed
	CredentialsFile string   // for the feeds of all tenants
	Match           string   // empty: all documents
	URLs            []string
	User            string
}

// NearConfig configures the near cache.
type NearConfig struct {
	MaxBytes uint64
	MaxAge   time.Duration // see record.Options
	Outage   time.Duration // see record.Options
	Share    uint64        // bytes that each tenant has for itself, in addition to MaxBytes
	// PreferAvailability serves cache entries during a store outage even if other nodes may still write to the store.
	PreferAvailability bool
}

// OutageOption returns Outage for the options of a cache, in which zero would select the default.
func (c NearConfig) OutageOption() time.Duration { return max(c.Outage, time.Nanosecond) }

// Validate returns an error that names all wrong settings and says how to correct them.
func (c *Config) Validate() error { return Invalid(c.Problems()) }

// Problems checks each setting, then the settings that depend on each other.
func (c *Config) Problems() (all []error) {
	for _, s := range c.settings() {
		if err := s.check(); err != nil {
			all = append(all, fmt.Errorf("--%s %w", s.Key, err))
		}
	}
	if _, err := store.Parse(c.Store); err != nil {
		all = append(all, fmt.Errorf("--store: %w", err))
	}
	taken := map[string]string{}
	for _, l := range c.listeners() {
		if other := taken[l.Address]; other != "" && !strings.HasSuffix(l.Address, ":0") {
			all = append(all, fmt.Errorf("--%s and --%s are both %s: give each its own", other, l.Key, l.Address))
		}
		taken[l.Address] = l.Key
	}
	if len(c.TLSCert) != len(c.TLSKey) {
		all = append(all, fmt.Errorf("--tls-cert has %d files and --tls-key has %d: give a key for each certificate, in the same order", len(c.TLSCert), len(c.TLSKey)))
	}
	if c.TLSClientCA != "" && (len(c.TLSCert) == 0 || c.APITokens == "") {
		all = append(all, errors.New("--tls-client-ca needs --tls-cert, and --api-tokens with a line for the common name of each client, such as: ops - admin"))
	}
	if err := c.Cookie.CheckCookie(); err != nil {
		all = append(all, fmt.Errorf("--cookie.*: %w", err))
	}
	if _, err := c.Changes.Mapping(); err != nil {
		all = append(all, err)
	}
	return slices.Concat(all, c.conflicts(), c.exposed())
}

// Listener is an address of a listener, and the key of its setting.
type Listener struct{ Key, Address string }

// listeners returns the TCP addresses of all listeners.
func (c *Config) listeners() []Listener {
	return bound(append(c.ClientListeners(), Listener{"gossip", c.Gossip}))
}

// ClientListeners returns the addresses for clients, which are all but the one for other nodes.
func (c *Config) ClientListeners() []Listener {
	return bound(append(c.HTTPListeners(), Listener{"redis", c.Redis}))
}

func (c *Config) HTTPListeners() []Listener {
	return bound([]Listener{{"http", c.HTTP}, {"admin", c.Admin}, {"app", c.App}, {"proxy", c.Proxy}})
}

// bound leaves out listeners without an address.
func bound(all []Listener) []Listener {
	return slices.DeleteFunc(all, func(b Listener) bool { return b.Address == "" })
}

// exposed returns an error for each listener that other machines can reach without TLS or without tokens. It does not check
// the gossip listener, because the secret of the cluster protects it.
func (c *Config) exposed() (problems []error) {
	for _, l := range c.ClientListeners() {
		if IsLoopback(l.Address) {
			continue
		}
		if missing, waivers := c.missingProtection(l.Key); len(missing) > 0 {
			problems = append(problems, fmt.Errorf("--%s %s is reachable from other machines: set %s; or listen on 127.0.0.1; or accept the risk with --insecure=%s",
				l.Key, l.Address, strings.Join(missing, ", "), strings.Join(waivers, ",")))
		}
	}
	return problems
}

// missingProtection returns the settings that an exposed listener lacks. It also returns the values of the setting insecure
// that let the node start without these settings.
func (c *Config) missingProtection(key string) (missing, waivers []string) {
	if len(c.TLSCert) == 0 && !slices.Contains(c.Insecure, "http") {
		missing, waivers = append(missing, "--tls-cert", "--tls-key"), append(waivers, "http")
	}
	if c.APITokens == "" && IsAPI(key) && !slices.Contains(c.Insecure, "api") {
		missing, waivers = append(missing, "--api-tokens"), append(waivers, "api")
	}
	return missing, waivers
}

// IsAPI reports whether a listener serves programs, which need tokens or client certificates. The clients of the other listeners are
// browsers, which have neither.
func IsAPI(key string) bool { return key == "http" || key == "admin" || key == "redis" }

// everywhere is the gossip address of a node whose peers are on other machines.
const everywhere = "0.0.0.0:7946"

func isElsewhere(seed string) bool { return !IsLoopback(seed) }

func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// Mapping returns the mapping from documents to URLs, or nil if there is no feed.
func (c *ChangesConfig) Mapping() (*purge.Mapping, error) {
	if c.Feed == nil {
		return nil, nil
	}
	urls := c.URLs
	if len(urls) == 0 {
		urls = []string{"/" + path.Base(c.Feed.Path) + "/$0"}
	}
	m, err := purge.NewMapping(cmp.Or(c.Match, ".*"), urls, c.User)
	if err != nil {
		return nil, fmt.Errorf("--changes.match, --changes.urls: %w", err)
	}
	return m, nil
}

// BackupConfig configures scheduled backups.
type BackupConfig struct {
	Dir   string // empty: no scheduled backups
	Every time.Duration
	Keep  int
}

// Peered reports whether the nodes hold the data of the store themselves.
func (c *Config) Peered() bool { return strings.HasPrefix(c.Store, "cluster:") }

// MinFree returns how many bytes should stay free on a disk that holds sessions.
func (c *Config) MinFree(s disk.Space) int64 {
	return cmp.Or(c.StoreMinFree, min(s.Total/20, 1<<30))
}

// Others returns the nodes to join, without this node. The setting may contain this node, because all nodes may use the same
// list.
func (c *Config) Others() []string {
	_, port, _ := net.SplitHostPort(c.Gossip)                                    // Validate has checked the address
	self := []string{c.Gossip, c.Advertise, net.JoinHostPort(c.Advertise, port)} // Advertise may have no port
	return slices.DeleteFunc(slices.Clone(c.Join), func(seed string) bool { return slices.Contains(self, seed) })
}

// conflicts returns an error for each pair of valid settings that cannot work together.
func (c *Config) conflicts() (all []error) {
	if l := c.ownListener(); l != nil {
		all = append(all, fmt.Errorf("--origin %s is the address of --%s of this node: name the server behind the proxy", c.Origin, l.Key))
	}
	if c.Peered() && c.Gossip == "" {
		all = append(all, errors.New("--store=cluster:DIR needs --gossip, because the nodes keep the data together: "+
			"name the nodes that hold the data in --join"))
	}
	if c.Gossip != "" && IsLoopback(c.Gossip) && c.Advertise == "" {
		for _, seed := range c.Join {
			if address, err := netip.ParseAddrPort(seed); err == nil && !address.Addr().IsLoopback() {
				all = append(all, fmt.Errorf("--gossip %s cannot be reached by %s, which --join names: use --gossip %s", c.Gossip, seed, everywhere))
				break
			}
		}
	}
	return all
}

// ownListener returns the listener of this node that the setting origin names, or nil. Requests to the proxy would go in circles.
func (c *Config) ownListener() *Listener {
	if c.Origin == nil {
		return nil
	}
	for _, l := range c.HTTPListeners() {
		host, port, _ := net.SplitHostPort(l.Address) // an invalid address is a problem of its own
		ip := net.ParseIP(host)
		here := IsLoopback(c.Origin.Host) && (host == "" || ip.IsUnspecified() || IsLoopback(l.Address))
		if port == c.Origin.Port() && port != "0" && l.Key != "app" && (here || host == c.Origin.Hostname()) {
			return &l
		}
	}
	return nil
}

// InsecureRisk describes the risk that the operator accepts with a value of the setting insecure. It returns an empty
// string for an unknown value.
func InsecureRisk(value string) string {
	switch value {
	case "http":
		return "listeners that other machines reach may lack TLS: others can read cookies and tokens on the network"
	case "api":
		return "every client that reaches the API may do everything"
	}
	return ""
}
