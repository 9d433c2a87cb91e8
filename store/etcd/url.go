package etcd

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"strings"

	"klatch/internal/platform/userfile"
	"klatch/internal/setting"
	"klatch/store"
)

// defaultPrefix is the key prefix used if the URL specifies none.
const defaultPrefix = "klatch"

// address is a parsed URL: etcd://HOST[:PORT],…[/PREFIX], or etcds:// with TLS.
type address struct {
	scheme string
	hosts  []string // as host:port
	prefix string
	// cacert, cert and key are PEM files, as in etcdctl: the trusted CAs, and the client's certificate and key.
	cacert, cert, key string
}

// whereCredentials explains how to configure the store credentials.
const whereCredentials = "set KLATCH_STORE_USER, and KLATCH_STORE_PASSWORD or KLATCH_STORE_PASSWORD_FILE; " +
	"in a Go program set klatch.Config.Store to etcd://USER:PASSWORD@HOST"

func parseURL(text string) (store.Connector, error) {
	refuse := func(format string, args ...any) (store.Connector, error) {
		return nil, fmt.Errorf("%w: "+format, append([]any{store.ErrInvalid}, args...)...)
	}
	scheme, rest, _ := strings.Cut(text, "://")
	if rest == "" {
		return refuse("use etcd://HOST:PORT,HOST:PORT or etcds://HOST:PORT,HOST:PORT") // text may contain a password
	}
	if strings.Contains(rest, "@") {
		return refuse("the URL must not hold a user or a password, which logs and process lists would show: " +
			whereCredentials)
	}
	rest, query, _ := strings.Cut(rest, "?")
	hosts, prefix, _ := strings.Cut(rest, "/")
	a := &address{scheme: scheme, prefix: cmp.Or(strings.TrimSuffix(prefix, "/"), defaultPrefix)}
	for _, host := range setting.Split(hosts) {
		if _, _, err := net.SplitHostPort(host); err != nil {
			host = net.JoinHostPort(strings.Trim(host, "[]"), "2379")
		}
		if !setting.IsAddress(host) || strings.HasPrefix(host, ":") {
			return refuse("host %q: use HOST or HOST:PORT", host)
		}
		a.hosts = append(a.hosts, host)
	}
	if len(a.hosts) == 0 {
		return refuse("the URL has no host: use HOST or HOST:PORT")
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return refuse("invalid query string: %w", err)
	}
	for name, given := range values {
		to := map[string]*string{"cacert": &a.cacert, "cert": &a.cert, "key": &a.key}[name]
		switch {
		case to == nil:
			return refuse("unknown parameter %q: use cacert, cert and key", name)
		case len(given) > 1 || given[0] == "":
			return refuse("parameter %q needs one value", name)
		case scheme != "etcds":
			return refuse("parameter %q requires etcds://", name)
		}
		*to = given[0]
	}
	if (a.cert == "") != (a.key == "") {
		return refuse("a client certificate needs both parameters, cert and key")
	}
	return a, nil
}

// String implements store.Connector.
func (a *address) String() string {
	return a.scheme + "://" + strings.Join(a.hosts, ",") + "/" + a.prefix
}

// Servers implements store.NetworkConnector.
func (a *address) Servers() []string { return a.hosts }

// CheckOffline implements store.OfflineChecker.
func (a *address) CheckOffline(opts store.OpenOptions) error {
	if (opts.User == "") != (opts.Password.Current() == "") {
		return fmt.Errorf("%w: only one of user and password is given: %s", store.ErrInvalid, whereCredentials)
	}
	_, err := a.tls()
	return err
}

// tls returns the TLS configuration, or nil if TLS is off.
func (a *address) tls() (*tls.Config, error) {
	if a.scheme != "etcds" {
		return nil, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.cacert != "" {
		text, err := userfile.Read(a.cacert)
		if err != nil {
			return nil, fmt.Errorf("%w: cacert: %w", store.ErrInvalid, err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%w: cacert: %s has no certificate", store.ErrInvalid, a.cacert)
		}
	}
	if a.cert != "" {
		pair, err := userfile.ReadKeyPair(a.cert, a.key)
		if err != nil {
			return nil, fmt.Errorf("%w: cert, key: %w", store.ErrInvalid, err)
		}
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return config, nil
}
