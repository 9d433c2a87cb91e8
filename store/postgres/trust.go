package postgres

import (
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// A URL without sslmode means what it means to psql: use TLS if the server offers it, and accept any certificate. Like
// etcd:// and couchbase://, it is for a server that may have no certificate. Two things must hold even so: a CA that
// the URL names is checked, and whoever answers at the server's address cannot simply ask for the password.

// noClearPassword is the value of require_auth that allows all methods but sending the password itself.
const noClearPassword = "!password"

// requireNamedCA returns the URL with sslmode=verify-ca if it has sslrootcert, but no mode. pgx would ignore the CA.
func requireNamedCA(address string) string {
	_, query, _ := strings.Cut(address, "?")
	given, _ := url.ParseQuery(query) // pgx reports a malformed query
	if given.Get("sslrootcert") == "" || given.Has("sslmode") || given.Has("service") || os.Getenv("PGSSLMODE") != "" {
		return address
	}
	return strings.TrimSuffix(address, "&") + "&sslmode=verify-ca"
}

// trustsAnyServer reports whether config would reach another host with or without TLS, as that host pleases. That is
// the case with sslmode=prefer and sslmode=allow.
func trustsAnyServer(config *pgconn.Config) bool {
	first := &pgconn.FallbackConfig{Host: config.Host, TLSConfig: config.TLSConfig}
	var plain, secured bool
	for _, attempt := range slices.Concat(config.Fallbacks, []*pgconn.FallbackConfig{first}) {
		if !isLocal(attempt.Host) {
			plain = plain || attempt.TLSConfig == nil
			secured = secured || attempt.TLSConfig != nil
		}
	}
	return plain && secured
}

// isLocal reports whether host is a loopback address or the directory of a Unix socket.
func isLocal(host string) bool {
	network, _ := pgconn.NetworkAddress(host, 0)
	address, _ := netip.ParseAddr(host)
	return network == "unix" || host == "localhost" || address.IsLoopback()
}
