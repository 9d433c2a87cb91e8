package store

import (
	"context"
	"fmt"
	"maps"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
)

// These match what an environment file or a container's settings pass on, where a shell would have replaced it.
var (
	quoted     = regexp.MustCompile(`^["'\p{Pi}]`)
	unexpanded = regexp.MustCompile(`^(\$|%\w+%)`)
)

// Connector opens the store identified by a URL.
type Connector interface {
	// Open opens the store. It returns ErrInvalid on misconfiguration. If the database server is unreachable, Open
	// still succeeds, and operations return ErrUnavailable until it responds.
	Open(ctx context.Context, opts OpenOptions) (Conn, error)

	// String returns the URL for logs, without passwords.
	String() string
}

// LocalConnector is a Connector whose store is on this machine.
type LocalConnector interface {
	Connector

	// Dir returns the data directory, or "" for an in-memory store. The node keeps the cluster secret there, and warns
	// when its disk is nearly full.
	Dir() string
}

// NetworkConnector is a Connector whose store is a database server. Nodes that share such a store find each other
// through it.
type NetworkConnector interface {
	Connector

	// Servers returns the servers as host or host:port. A Unix socket counts as localhost.
	Servers() []string
}

// OfflineChecker is a Connector that can find some misconfigurations without a connection.
type OfflineChecker interface {
	// CheckOffline returns the error that Open would return for the options and for the files that the URL names.
	CheckOffline(opts OpenOptions) error
}

// NoSnapshots is a Connector whose store is known not to be a [Snapshotter], even before it is open.
type NoSnapshots interface {
	// HasNoSnapshots only marks the type.
	HasNoSnapshots()
}

// ServerResolver is a NetworkConnector whose URL may name a DNS SRV record, which has no address of its own.
type ServerResolver interface {
	// ResolveServers is like Servers, but returns the targets of such a record. It may block for a few seconds.
	ResolveServers() []string
}

// Conn is an open store.
type Conn interface {
	Store

	// Close waits for in-flight calls. Subsequent calls fail with ErrUnavailable.
	Close() error
}

// FileConn is a Conn backed by a file, which only processes on this machine can share.
type FileConn interface {
	Conn

	// Locate returns the store's URL with an absolute path, and the identity of the open file. The identity differs for
	// a copy of the file, but is the same in all containers that share it. Locate fails if the file has been moved or
	// overwritten.
	Locate() (url, identity string, err error)
}

// Clocks returns the present by the slowest and the fastest clock that may be right. The two are equal unless the
// clocks of the nodes differ. A TTL counts from latest, and a record has expired only if it has at earliest. earliest
// is zero until the node has compared clocks.
type Clocks func() (earliest, latest time.Time)

// Or returns c or, if c is nil, Clocks that trust now.
func (c Clocks) Or(now func() time.Time) Clocks {
	if c != nil {
		return c
	}
	return func() (earliest, latest time.Time) {
		t := now()
		return t, t
	}
}

// OpenOptions are the options that a node passes to a driver along with the URL. Drivers ignore those they do not need.
type OpenOptions struct {
	// User and Password are the database credentials. They must not appear in URLs, logs or errors.
	User     string
	Password Password

	// Now is the clock used for record expiry. It is ignored if the database has a clock that all nodes share: that of
	// its server or, for a file, of the machine.
	Now func() time.Time

	// Clocks takes the place of Now wherever a driver sets or judges a deadline that other machines judge too. It may
	// be nil.
	Clocks Clocks

	// Logger receives errors that the driver cannot return to a caller.
	Logger *zap.Logger

	// Problems receives the conditions that need an operator's attention. It may be nil.
	Problems *health.Problems

	// MustExist makes Open fail if the store does not exist. By default, Open creates it if the driver can.
	MustExist bool

	// SecretFile is the path of the cluster secret, for commands that open an embedded store. It defaults to a file in
	// the store's directory.
	SecretFile string
}

var (
	driversLock sync.RWMutex // guards drivers
	drivers     = map[string]func(url string) (Connector, error){}
)

// Register makes a driver available for a URL scheme. Driver packages call it from init, so importing the package is
// enough. For a malformed URL, parse must return ErrInvalid with a message that contains no password. Register panics
// if the scheme is already registered.
func Register(scheme string, parse func(url string) (Connector, error)) {
	driversLock.Lock()
	defer driversLock.Unlock()
	if drivers[scheme] != nil {
		panic("store: two drivers for the scheme " + scheme)
	}
	drivers[scheme] = parse
}

// imports maps a scheme to its driver package, for the drivers that a program must import explicitly.
var imports = map[string]string{
	"cluster":   "embedded/client",
	"couchbase": "couchbase", "couchbases": "couchbase",
	"etcd": "etcd", "etcds": "etcd",
	"postgres": "postgres", "postgresql": "postgres",
}

// Parse parses a store URL. It returns ErrInvalid if no driver is registered for the scheme or the driver rejects the
// URL.
func Parse(url string) (Connector, error) {
	driversLock.RLock()
	defer driversLock.RUnlock()
	scheme, _, found := strings.Cut(url, ":")
	if parse := drivers[scheme]; found && parse != nil {
		return parse(url)
	}
	here := reflect.TypeFor[Record]().PkgPath()
	if name := imports[scheme]; found && name != "" {
		return nil, fmt.Errorf("%w: the %s driver is not linked: add import _ %q",
			ErrInvalid, scheme, path.Join(here, name))
	}
	if quoted.MatchString(url) {
		return nil, fmt.Errorf("%w: the URL begins with a quote, which only a shell removes: leave the quotes out",
			ErrInvalid)
	}
	if unexpanded.MatchString(url) {
		return nil, fmt.Errorf("%w: the store is a variable that nothing has expanded: "+
			"give the URL itself, or set it in a shell, without single quotes", ErrInvalid)
	}
	schemes := slices.Sorted(maps.Keys(drivers))
	if !found { // do not quote the text, which may contain a password
		return nil, fmt.Errorf("%w: the store must be a URL: use sqlite:PATH, or a URL of another driver (%s)",
			ErrInvalid, strings.Join(schemes, ", "))
	}
	return nil, fmt.Errorf("%w: this program has no driver for %q: use sqlite:PATH, or a URL of another driver (%s)",
		ErrInvalid, scheme, strings.Join(schemes, ", "))
}

// Redact returns a store URL without passwords, for logging.
func Redact(url string) string {
	if connector, err := Parse(url); err == nil {
		return connector.String()
	}
	scheme, _, found := strings.Cut(url, ":")
	if !found {
		return "…" // the whole text may be a password
	}
	return scheme + ":…"
}
