// Package databaseurl converts an application's DATABASE_URL into the URL of klatch's PostgreSQL store. It does not
// link the driver.
package databaseurl

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// scheme matches the schemes of libpq, django-environ, Rails, SQLAlchemy (postgresql+psycopg) and JDBC.
var scheme = regexp.MustCompile(`^(?i)(jdbc:)?(postgres|postgresql|postgis|pgsql|psql|timescale)(\+\w+)?://`)

// foreign lists the parameters that configure a framework's own connections. PostgreSQL would refuse them. The schemas
// do not matter, because klatch has its own.
var foreign = []string{
	// Django
	"atomic_requests", "autocommit", "conn_health_checks", "conn_max_age", "currentschema",
	"disable_server_side_cursors", "engine", "server_side_binding",
	// Rails
	"advisory_locks", "checkout_timeout", "encoding", "idle_timeout", "max_connections", "min_messages", "pool",
	"prepared_statements", "reaping_frequency", "reconnect", "schema_search_path", "statement_limit",
	// Prisma, node-postgres and Supabase
	"connection_limit", "pgbouncer", "pool_timeout", "schema", "socket_timeout", "statement_cache_size", "supa",
	"uselibpqcompat",
	// SQLAlchemy and Doctrine
	"charset", "prepared_statement_cache_size", "serverversion",
	// JDBC
	"applicationname", "autosave", "connecttimeout", "defaultrowfetchsize", "logintimeout", "preparethreshold",
	"rewritebatchedinserts", "sockettimeout", "stringtype", "tcpkeepalive",
}

// milliseconds matches the timeout of Rails. klatch's own has a unit.
var milliseconds = regexp.MustCompile(`^\d+$`)

// Convert returns the store's URL, and the password that it has taken out. It returns any other store's URL as it is,
// and leaves all errors to the driver.
func Convert(text string) (store, password string) {
	prefix := scheme.FindString(text)
	if prefix == "" {
		return text, ""
	}
	rest, password := cutPassword(text[len(prefix):])
	if prefix != "postgresql://" {
		prefix = "postgres://"
	}
	address, query, _ := strings.Cut(rest, "?")
	var kept []string
	for parameter := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(parameter, "=")
		switch name = strings.ToLower(name); {
		case name == "" || slices.Contains(foreign, name) || (name == "timeout" && milliseconds.MatchString(value)):
		case name == "password":
			password = unescape(value)
		case name == "ssl" && strings.Contains(query, "sslmode="):
		case name == "ssl" || name == "sslmode":
			kept = append(kept, "sslmode="+sslMode(value))
		default:
			kept = append(kept, parameter)
		}
	}
	if len(kept) > 0 {
		address += "?" + strings.Join(kept, "&")
	}
	return prefix + address, password
}

// portAndQuery matches the end of a URL that has a port, a database and parameters, in which an @ ends no login.
var portAndQuery = regexp.MustCompile(`(:\d+|@[^:@/?]*)/[^:@?]*\?\w+=.*`)

// cutPassword takes the password out of USER:PASSWORD@HOST…. Frameworks accept an @ in it without an escape.
func cutPassword(rest string) (without, password string) {
	end := len(rest)
	if match := portAndQuery.FindStringIndex(rest); match != nil {
		end = match[0] + 1
	}
	at := strings.LastIndex(rest[:end], "@")
	user, password, found := strings.Cut(rest[:max(at, 0)], ":")
	if !found || strings.ContainsAny(user, "/?") {
		return rest, ""
	}
	return user + rest[at:], unescape(password)
}

// unescape decodes %XX. Text that cannot be decoded was not encoded.
func unescape(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}

// sslMode translates the values of node-postgres and JDBC, for which ssl=true verifies the certificate.
func sslMode(value string) string {
	switch strings.ToLower(value) {
	case "true", "1":
		return "verify-full"
	case "false", "0":
		return "disable"
	case "no-verify":
		return "require"
	}
	return value
}
