package store

import (
	"context"
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

// Connector opens the store of one URL.
type Connector interface {
	// Open opens the store. It returns ErrInvalid if an operator has to correct the configuration. If the server of the store
	// does not answer, Open still succeeds. Operations then return ErrUnavailable until the server answers.
	Open(ctx context.Context, opts OpenOptions) (Conn, error)

	// String returns the URL for logs, without passwords.
	String() string
}

// LocalConnector is a Connector whose store is on this machine.
type LocalConnector interface {
	Connector

	// Dir returns the directory of the data, or "" if the data is only in memory. The node keeps the secret of the cluster in this
	// directory, and warns when its disk is nearly full.
	Dir() string
}

// Conn is an open store.
type Conn interface {
	Store

	// Close waits for the running calls. Later calls fail with ErrUnavailable.
	Close() error
}

// FileConn is a Conn whose data is in a file, which only programs on this machine can share.
type FileConn interface {
	Conn

	// Locate returns the URL of the store with its full path. The text itself identifies the open file: it is
	// different for a copy, and the same in all containers that share the file. Locate fails if the file is no longer
	// at this path, or if another program has overwritten it.
	Locate() (url, itself string, err error)
}

// OpenOptions are the options that a node passes to a driver in addition to the URL. A driver ignores options that it does not
// need.
type OpenOptions struct {
	// User and Password log in to the server of the store. Do not write them into URLs, logs or errors.
	User, Password string

	// Now is the clock for the expiry of records. If the server of the store decides when records expire, the driver ignores Now.
	Now func() time.Time

	// Logger receives errors that the driver cannot return to a caller.
	Logger *zap.Logger

	// MustExist makes Open fail for a store that does not exist yet. Else Open creates it, if the driver can.
	MustExist bool

	// SecretFile is the file with the secret of the cluster, for a command that opens a store in the nodes. If it is empty, the file is
	// in the directory of the store.
	SecretFile string

	// Peering is for drivers that keep the data in the nodes themselves. It is nil if a command opens the store, and not a node.
	Peering *Peering
}

var (
	driversLock sync.RWMutex // guards drivers
	drivers     = map[string]func(url string) (Connector, error){}
)

// Register registers a driver for all URLs with a scheme. The package of a driver calls it in its init function. So a program
// gets the driver by importing the package. If parse cannot read a URL, it must return ErrInvalid, and the text of the error must
// not contain a password. Register panics if the scheme already has a driver.
func Register(scheme string, parse func(url string) (Connector, error)) {
	driversLock.Lock()
	defer driversLock.Unlock()
	if drivers[scheme] != nil {
		panic("store: two drivers for the scheme " + scheme)
	}
	drivers[scheme] = parse
}

// imports has the drivers that a program must import itself. It maps the scheme to the name of the package.
var imports = map[string]string{
	"cluster": "cluster", "couchbase": "couchbase", "couchbases": "couchbase", "etcd": "etcd", "etcds": "etcd", "postgres": "postgres", "postgresql": "postgres",
}

// Parse reads the URL of a store. It returns ErrInvalid if the program has no driver for the scheme, or if the driver refuses the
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
		return nil, fmt.Errorf("%w: the driver of %s: is not in this program: add import _ %q", ErrInvalid, scheme, path.Join(here, name))
	}
	if !found {
		scheme = "" // the text may be a password
	}
	schemes := slices.Sorted(maps.Keys(drivers))
	return nil, fmt.Errorf("%w: this program has no driver for %q: use sqlite:PATH, or a URL of another driver (%s)", ErrInvalid, scheme, strings.Join(schemes, ", "))
}

// Redact returns the URL of a store for logs, without passwords.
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
