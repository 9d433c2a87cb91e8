package couchbase

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"klatch/store"
)

// DefaultName is the name of the default scope and collection, which exist in every bucket.
const DefaultName = "_default"

// maxTimeout caps all timeouts, because shutdown waits for in-flight operations.
const maxTimeout = time.Minute

// durableFloor is the minimum timeout for durable writes. It is that of Couchbase's SDKs.
const durableFloor = 1500 * time.Millisecond

// Options configure a Store. Hosts and Bucket are required, and so are either User and Password, or CertFile and
// KeyFile. [ParseURL] sets all options except User, Password, CapellaCA, Logger and Clocks.
type Options struct {
	// Hosts are the seed nodes, each as "host" or "host:port". The client discovers the rest of the cluster from them.
	// The default port is 11210, or 11207 with TLS.
	Hosts []string

	// Bucket, Scope and Collection locate the records. Scope and Collection default to "_default". Open creates a
	// missing scope or collection if the user is permitted to.
	Bucket, Scope, Collection string

	// User and Password are the cluster credentials. They never appear in URLs, logs or errors.
	User     string
	Password store.Password

	// TLS enables encrypted connections. CAFile is a PEM file of trusted CA certificates; the default is the system
	// pool and CapellaCA.
	TLS    bool
	CAFile string

	// CapellaCA is the PEM certificate of the CA of Couchbase's hosted service. The default is the published one.
	CapellaCA string

	// CertFile and KeyFile are the PEM files of a client certificate, from which Couchbase takes the user's name.
	CertFile, KeyFile string

	// Network selects which server addresses the client uses: "default" or "external". If empty, gocb detects it
	// automatically.
	Network string

	// Durability is Full by default.
	Durability Durability

	// KVTimeout limits an operation, including its retries. The default is 500 ms.
	KVTimeout time.Duration

	// DurableTimeout limits a write that waits for replicas. The default is 2 s, the minimum 1.5 s.
	DurableTimeout time.Duration

	// ConnectTimeout limits one attempt to connect and authenticate. The default is 5 s.
	ConnectTimeout time.Duration

	// StartWait is how long Open waits for the cluster to respond. The default is 2 s.
	StartWait time.Duration

	// Logger receives background errors. By default they are discarded. gocb's logger is global, so configuring it is
	// left to the program; see gocb.SetLogger.
	Logger *zap.Logger

	// Clocks judges the expiry of records that take part in a transaction. By default, the system clock does.
	Clocks store.Clocks
}

// String returns the URL of these options, without secrets.
func (o Options) String() string {
	url := o.seeds() + "/" + o.Bucket
	separator := "?"
	for _, p := range []struct{ name, value, usual string }{
		{"scope", o.Scope, DefaultName},
		{"collection", o.Collection, DefaultName},
		{"durability", string(o.Durability), string(Full)},
	} {
		if p.value != "" && p.value != p.usual {
			url += separator + p.name + "=" + p.value
			separator = "&"
		}
	}
	return url
}

// GoString formats the options for %#v, omitting the password.
func (o Options) GoString() string { return "couchbase.Options(" + o.String() + ")" }

// seeds returns the scheme and the hosts of the URL.
func (o Options) seeds() string { return o.scheme() + "://" + strings.Join(o.Hosts, ",") }

func (o Options) scheme() string {
	if o.TLS {
		return "couchbases"
	}
	return "couchbase"
}

// whereCredentials explains how to configure the store credentials.
const whereCredentials = "set KLATCH_STORE_USER, and KLATCH_STORE_PASSWORD or KLATCH_STORE_PASSWORD_FILE; " +
	"in a Go program set klatch.Config.Store to couchbase://USER:PASSWORD@HOST/BUCKET"

// withDefaults applies the defaults, and validates all options.
func (o Options) withDefaults() (Options, error) {
	o = o.complete()
	if err := o.checkURL(); err != nil {
		return o, err
	}
	if err := o.checkCredentials(); err != nil {
		return o, fmt.Errorf("%w: couchbase: %w", store.ErrInvalid, err)
	}
	return o, nil
}

func (o Options) complete() Options {
	o.Scope = cmp.Or(o.Scope, DefaultName)
	o.Collection = cmp.Or(o.Collection, DefaultName)
	o.Durability = cmp.Or(o.Durability, Full)
	o.KVTimeout = cmp.Or(o.KVTimeout, 500*time.Millisecond)
	o.DurableTimeout = cmp.Or(o.DurableTimeout, 2*time.Second)
	o.ConnectTimeout = cmp.Or(o.ConnectTimeout, 5*time.Second)
	o.StartWait = cmp.Or(o.StartWait, 2*time.Second)
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	return o
}

// checkURL validates the options that a URL sets.
func (o Options) checkURL() error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w: couchbase: "+format, append([]any{store.ErrInvalid}, args...)...)
	}
	if len(o.Hosts) == 0 {
		return refuse("no host given: use couchbase://HOST/BUCKET")
	}
	for _, host := range o.Hosts {
		if err := checkHost(host); err != nil {
			return refuse("%w", err)
		}
	}
	switch {
	case o.Bucket == "" || strings.ContainsAny(o.Bucket, "/?#"):
		return refuse("bucket %q: use couchbase://HOST/BUCKET", o.Bucket)
	case !validName.MatchString(o.Scope), !validName.MatchString(o.Collection):
		return refuse("scope %q, collection %q: use letters, digits, _, - and %%, at most 251", o.Scope, o.Collection)
	case o.Durability != Full && o.Durability != Fast:
		return refuse("durability %q: use %s or %s", o.Durability, Full, Fast)
	case o.Network != "" && o.Network != "default" && o.Network != "external":
		return refuse("network %q: use default or external", o.Network)
	case o.CAFile != "" && !o.TLS:
		return refuse("a CA file requires couchbases://")
	case o.KVTimeout < time.Millisecond, o.ConnectTimeout < time.Millisecond, o.StartWait < 0:
		return refuse("timeouts must be at least 1ms")
	case o.KVTimeout > maxTimeout, o.ConnectTimeout > maxTimeout, o.DurableTimeout > maxTimeout:
		return refuse("a timeout above %s would delay shutdown", maxTimeout)
	case o.DurableTimeout < durableFloor:
		return refuse("durable-timeout %s: use at least %s, the client's minimum",
			o.DurableTimeout, durableFloor)
	}
	return nil
}

// checkCredentials returns an error unless there is exactly one way to log in.
func (o Options) checkCredentials() error {
	hasCertificate := o.CertFile != ""
	switch {
	case hasCertificate != (o.KeyFile != ""):
		return errors.New("a client certificate needs both cert-file and key-file")
	case hasCertificate && !o.TLS:
		return errors.New("a client certificate requires couchbases://")
	case hasCertificate && (o.User != "" || o.Password.Current() != ""):
		return errors.New("the client certificate names the user: remove the store's user and password, or cert-file")
	case !hasCertificate && (o.User == "" || o.Password.Current() == ""):
		return errors.New("no user or no password given: " + whereCredentials)
	}
	return nil
}

// checkHost returns an error unless host is HOST or HOST:PORT.
func checkHost(host string) error {
	name := host
	if h, port, err := net.SplitHostPort(host); err == nil {
		name = h
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("host %q: the port must be a number from 1 to 65535", host)
		}
	} else if strings.Contains(strings.Trim(host, "[]"), ":") && net.ParseIP(strings.Trim(host, "[]")) == nil {
		return fmt.Errorf("host %q: use HOST or HOST:PORT, with brackets around an IPv6 address", host)
	}
	if name == "" || strings.ContainsAny(name, " \t@/?#&=%") {
		return fmt.Errorf("host %q: use HOST or HOST:PORT", host)
	}
	return nil
}

// validName matches the names that the server allows for scopes and collections.
var validName = regexp.MustCompile(`^(_default|[A-Za-z0-9-][A-Za-z0-9_%-]{0,250})$`)
