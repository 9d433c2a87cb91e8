// Package config declares, parses and validates the settings of a node.
//
// Each setting is declared once, in settings.go or in the [Section] of its module. Flags, environment variables, the
// configuration file, per-tenant overrides and the reference documentation are all derived from those tables.
package config

import (
	"cmp"
	"crypto/fips140"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/cluster"
	"klatch/internal/platform/disk"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/internal/setting"
	"klatch/internal/tenant"
	"klatch/store"
)

// ErrInvalid is returned for an invalid configuration.
var ErrInvalid = errors.New("invalid configuration")

// Config is a node's configuration. Start from [Default]. The fields are documented by the help texts in settings.go.
type Config struct {
	Name          string
	HTTP          string
	HTTPAdvertise string
	Admin         string
	App           string
	DrainGrace    time.Duration
	LogLevel      zapcore.Level    // minimum log level; the caller of Start applies it to the logger
	LiveLogLevel  *zap.AtomicLevel // the logger's level, for operators to change; nil in a Go program
	LogFormat     string
	AccessLog     string // none, combined or json

	Memory      uint64
	BufferBytes int64 // the part of Memory for requests and responses in flight
	InUseBytes  int64 // the part of Memory for large records in use
	MaxTimers   int   // expiry timers per record kind; derived from Memory

	ApplicationCacheBytes uint64 // the part of Memory that the application caches may use

	Store             string
	StoreUser         string
	StorePassword     Secret // from KLATCH_STORE_PASSWORD; not a setting, because --print-config prints all settings
	StorePasswordFile string
	StoreKeyFile      string
	StoreMinFree      int64
	StoreVoters       int
	StoreBootstrap    []string
	Gossip            string
	Advertise         string
	Join              []string
	Cluster           string
	SecretFile        string
	ClusterSecret     secret.Variable // replaces SecretFile; not a setting, like StorePassword

	TLSCert     []string
	TLSKey      []string
	TLSClientCA string
	APITokens   string
	OwnTokens   string // more lines for the file APITokens, which may be unset; those of klatch run
	Insecure    []string

	Session SessionConfig
	Cookie  sessionhttp.Policy // cookie attributes and a program's OnError; the node sets the other fields
	Hosts   tenant.Hosts
	Limits  tenant.Limits
	Quota   quota.Limits

	TrustedProxies []netip.Prefix
	ClientMinRate  int
	ProbePrefix    string

	// SessionsOf is the application for which the node's own middleware acts. The default is the one named "default".
	SessionsOf rules.Application

	Application bool // the node is embedded in a Go program; see proto.NodeMeta
	// Transient means that the node comes and goes with an application, so nobody waits for it after a failure.
	Transient bool
	// Listeners has sockets that another process has bound, by the key of the setting that they replace.
	Listeners map[string]*os.File
	// FieldOf returns the Go expression by which such a program gives the setting with this key; see Ref.
	FieldOf func(key string) string

	Access io.Writer            // access log destination; required unless AccessLog is none
	Traces trace.TracerProvider // nil disables tracing

	// Transport replaces the gossip socket, so that tests can run whole nodes in virtual time. It cannot be combined
	// with the embedded store.
	Transport cluster.Transport
	// Now replaces the node's clock, so that tests can skew it.
	Now func() time.Time

	Near NearConfig

	// File is the configuration file, or nil if there is none that can be reread.
	File *File

	// StoreReplaced is set when restarting after node.Node.StoreReplaced has fired.
	StoreReplaced bool

	sections []Section         // of the modules; see Of
	given    map[string]string // raw values of the explicitly set settings that Explain and ClusterWide report
	inactive []string          // keys of the settings whose Needs are not met
}

// SessionConfig configures sessions.
type SessionConfig struct {
	sessiondb.Settings
	Exclusive   sessionhttp.Patterns
	ReadOnly    sessionhttp.Patterns
	Consistency record.Level
}

// NearConfig configures the near cache.
type NearConfig struct {
	MaxBytes     uint64        // derived from Config.Memory
	MaxAge       time.Duration // see record.Options
	StaleIfError time.Duration // see record.Options
	// PreferAvailability serves cache entries during a store outage even if other nodes may still write to the store.
	PreferAvailability bool
	ConfirmWrites      bool // see record.Options
	Replication        Replication
}

// StaleIfErrorOption returns StaleIfError as a cache option. It never returns zero, which selects the default.
func (c NearConfig) StaleIfErrorOption() time.Duration { return max(c.StaleIfError, time.Nanosecond) }

// Replication selects the writes that a node sends to its peers' near caches.
type Replication uint8

// The values of NearConfig.Replication.
const (
	ReplicateAuto   Replication = iota // those that are likely to save a store read
	ReplicateAlways                    // also those that peers do not use yet, such as sticky sessions
	ReplicateOff                       // none; the node also receives none
)

var replicationNames = map[string]Replication{"auto": ReplicateAuto, "always": ReplicateAlways, "off": ReplicateOff}

// problemList collects the errors of a validation.
type problemList []error

func (l *problemList) addf(format string, args ...any) { *l = append(*l, fmt.Errorf(format, args...)) }

// Problems validates the settings individually and then in combination.
func (c *Config) Problems() []error {
	var all problemList
	for _, s := range c.settings() {
		if err := s.Check(); err != nil {
			all.addf("%s %w", c.Ref(s.Flag()), err)
		}
	}
	if _, err := store.Parse(c.Store); err != nil {
		all.addf("%s: %w", c.Ref("store"), err)
	}
	for _, section := range sectionsWith[Checker](c) {
		all = append(all, section.Problems(c)...)
	}
	if err := cluster.CheckLabel(c.Cluster); err != nil {
		all.addf("%s: %w", c.Ref("cluster"), err)
	}
	if c.Gossip != "" && c.Gossip != AutoGossip && c.Transport == nil && setting.IsAddress(c.Gossip) {
		if err := cluster.CheckBind(c.Gossip); err != nil {
			all.addf("%s: %w", c.Ref("gossip"), err)
		}
	}
	taken := map[string]string{}
	for _, l := range bound(append(c.ClientListeners(), Listener{Key: "gossip", Address: c.Gossip})) {
		if other := taken[l.Address]; other != "" && !strings.HasSuffix(l.Address, ":0") {
			all.addf("%s and %s are both %s: give each its own", c.Ref(other), c.Ref(l.Key), l.Address)
		}
		taken[l.Address] = l.Key
	}
	if len(c.TLSCert) != len(c.TLSKey) {
		all.addf("%s has %d files and %s has %d: give a key for each certificate, "+
			"in the same order", c.Ref("tls.cert"), len(c.TLSCert), c.Ref("tls.key"), len(c.TLSKey))
	}
	if c.TLSClientCA != "" && (len(c.TLSCert) == 0 || c.APITokens == "") {
		all.addf("%s needs %s, and %s with a line for the common name of each client, such as: ops - admin",
			c.Ref("tls.client-ca"), c.Ref("tls.cert"), c.Ref("api-tokens"))
	}
	if err := c.Cookie.CheckCookie(); err != nil {
		all.addf("%s: %w", c.Ref("cookie.*"), err)
	}
	// In this mode, SHA-1 and XChaCha20 panic. A node would crash later, or take its embedded store for corrupt.
	if fips140.Enforced() {
		all.addf("FIPS-only mode is not supported: remove fips140=only from GODEBUG")
	}
	return slices.Concat(all, c.conflicts(), c.exposed())
}

// Listener describes a listen address.
type Listener struct {
	Key     string // the listener's name, which is also its flag
	Address string
	API     bool // it serves programs, which authenticate with tokens or certificates, and not browsers
	Raw     bool // its protocol is not HTTP
}

// ClientListeners returns the enabled client-facing listeners, that is, all except gossip.
func (c *Config) ClientListeners() []Listener { return bound(c.listeners()) }

// HTTPListeners returns the client-facing listeners that serve HTTP.
func (c *Config) HTTPListeners() []Listener {
	return slices.DeleteFunc(c.ClientListeners(), func(l Listener) bool { return l.Raw })
}

// HTTPListenerKeys returns the keys of the listeners that can serve HTTP, whether or not they are enabled.
func (c *Config) HTTPListenerKeys() (keys []string) {
	for _, l := range c.listeners() {
		if !l.Raw {
			keys = append(keys, l.Key)
		}
	}
	return keys
}

// IsAPI returns Listener.API for the listener with the given key.
func (c *Config) IsAPI(key string) bool {
	return slices.ContainsFunc(c.listeners(), func(l Listener) bool { return l.Key == key && l.API })
}

func (c *Config) listeners() []Listener {
	all := []Listener{
		{Key: "http", Address: c.HTTP, API: true},
		{Key: "admin", Address: c.Admin, API: true},
		{Key: "app", Address: c.App},
	}
	for _, section := range sectionsWith[Listening](c) {
		all = append(all, section.Listeners()...)
	}
	return all
}

// bound filters out listeners that have no address.
func bound(all []Listener) []Listener {
	return slices.DeleteFunc(all, func(b Listener) bool { return b.Address == "" })
}

// exposed returns an error for each non-loopback listener that lacks TLS or tokens. The gossip listener is exempt,
// because the cluster secret protects it.
func (c *Config) exposed() (all problemList) {
	for _, l := range c.ClientListeners() {
		var missing, waivers []string // the settings that the listener lacks, and the --insecure values that waive them
		if len(c.TLSCert) == 0 && !slices.Contains(c.Insecure, "http") {
			missing, waivers = append(missing, c.Ref("tls.cert"), c.Ref("tls.key")), append(waivers, "http")
		}
		if c.APITokens == "" && l.API && !slices.Contains(c.Insecure, "api") {
			missing, waivers = append(missing, c.Ref("api-tokens")), append(waivers, "api")
		}
		if len(missing) > 0 && !IsLoopback(l.Address) {
			all.addf("%s %s is reachable from other machines: set %s; "+
				"or listen on 127.0.0.1; or accept the risk with %s=%s",
				c.Ref(l.Key), l.Address, strings.Join(missing, ", "), c.Ref("insecure"), strings.Join(waivers, ","))
		}
	}
	return all
}

// everywhere is the default gossip address of a node with remote peers.
const everywhere = "0.0.0.0:7946"

// IsRemote reports whether address, a host with an optional port, may refer to another machine.
func IsRemote(address string) bool { return !IsLoopback(address) }

// IsLoopback reports whether address, a host with an optional port, is localhost or a loopback IP address.
func IsLoopback(address string) bool {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return address == "localhost" || net.ParseIP(address).IsLoopback()
}

// HasTokens reports whether the API requires tokens.
func (c *Config) HasTokens() bool { return c.APITokens != "" || c.OwnTokens != "" }

// Peered reports whether the store is embedded in the nodes.
func (c *Config) Peered() bool { return strings.HasPrefix(c.Store, "cluster:") }

// MinFree returns the free space, in bytes, below which the store's disk is considered low.
func (c *Config) MinFree(s disk.Space) int64 {
	return cmp.Or(c.StoreMinFree, min(s.Total/20, 1<<30))
}

// Others returns the seeds other than this node. Join may include the node itself, so that all nodes can share one
// list.
func (c *Config) Others() []string {
	_, port, _ := net.SplitHostPort(c.Gossip)                                    // already validated
	self := []string{c.Gossip, c.Advertise, net.JoinHostPort(c.Advertise, port)} // Advertise may lack a port
	return slices.DeleteFunc(slices.Clone(c.Join), func(seed string) bool { return slices.Contains(self, seed) })
}

// conflicts returns an error for each incompatible combination of individually valid settings.
func (c *Config) conflicts() (all problemList) {
	if c.Peered() && c.Gossip == "" {
		all.addf("%s=cluster:DIR needs %s, because the nodes replicate the data: "+
			"list the nodes that hold it in %s", c.Ref("store"), c.Ref("gossip"), c.Ref("join"))
	}
	if c.ClusterSecret != "" && c.SecretFile != "" {
		all.addf("%s and %s are both set: keep one", secret.VariableName, c.Ref("secret-file"))
	}
	if c.ClusterSecret != "" && c.Peered() {
		all.addf("%s=cluster:DIR keeps its secret in a file: unset %s", c.Ref("store"), secret.VariableName)
	}
	if len(c.StoreBootstrap) > 0 && !c.Peered() {
		all.addf("%s needs %s=cluster:DIR", c.Ref("store.bootstrap"), c.Ref("store"))
	}
	if c.Gossip == AutoGossip && StoreServers(c.Store) == nil {
		all.addf("%s auto needs a PostgreSQL, etcd or Couchbase store: give an address, such as %s",
			c.Ref("gossip"), everywhere)
	}
	if IsLoopback(c.Gossip) && c.Advertise == "" {
		for _, seed := range c.Join {
			if address, err := netip.ParseAddrPort(seed); err == nil && !address.Addr().IsLoopback() {
				all.addf("%s %s cannot be reached by %s, which %s names: use %s %s",
					c.Ref("gossip"), c.Gossip, seed, c.Ref("join"), c.Ref("gossip"), everywhere)
				break
			}
		}
	}
	return all
}

// InsecureRisk describes the risk of an --insecure value. It returns "" for an unknown value.
func InsecureRisk(value string) string {
	switch value {
	case "http":
		return "listeners that other machines reach may lack TLS: others can read cookies and tokens on the network"
	case "api":
		return "every client that reaches the API may do everything"
	}
	return ""
}
