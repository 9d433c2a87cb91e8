package postgres

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"klatch/internal/clock"
	"klatch/internal/platform/silence"
	"klatch/store"
)

func init() {
	store.Register("postgres", parse)
	store.Register("postgresql", parse)
}

// whereCredentials explains how to configure the store credentials.
const whereCredentials = "set KLATCH_STORE_USER, and KLATCH_STORE_PASSWORD or KLATCH_STORE_PASSWORD_FILE; " +
	"in a Go program set klatch.Config.Store to postgres://USER:PASSWORD@HOST/DATABASE"

// whereLogin is whereCredentials for a refused login. A password in KLATCH_STORE rules out the other variables.
const whereLogin = "correct the URL in KLATCH_STORE if it has a password, or else " + whereCredentials

// connector opens the store identified by a URL.
type connector struct {
	url     string // without a password
	config  *pgxpool.Config
	timeout time.Duration
}

// parse parses postgres://USER@HOST:PORT,…/DATABASE?…. It accepts the libpq and pgxpool parameters, plus klatch's own
// timeout.
func parse(url string) (store.Connector, error) {
	_, rest, _ := strings.Cut(url, "://")
	if hasPassword(rest) {
		return nil, fmt.Errorf("%w: the URL must not hold a password, which logs and process lists would show: "+
			"put the whole URL in KLATCH_STORE, or %s", store.ErrInvalid, whereCredentials)
	}
	if hasStrayAt(rest) {
		return nil, fmt.Errorf("%w: an @ after the ? could end a password or be part of a parameter: "+
			"in a password write / as %%2F and ? as %%3F, and in a parameter write @ as %%40", store.ErrInvalid)
	}
	if rest == "" {
		return nil, fmt.Errorf("%w: use postgres://HOST/DATABASE", store.ErrInvalid) // the text may be a password
	}
	config, err := pgxpool.ParseConfig(requireNamedCA(url))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalid, err)
	}
	c := &connector{url: url, config: config, timeout: defaultTimeout}
	parameters := config.ConnConfig.RuntimeParams
	if text, given := parameters["timeout"]; given {
		delete(parameters, "timeout")
		if c.timeout, err = clock.ParseDuration(text); err != nil || c.timeout < minTimeout || c.timeout > maxTimeout {
			return nil, fmt.Errorf("%w: timeout=%s: use a duration from %s to %s",
				store.ErrInvalid, text, minTimeout, maxTimeout)
		}
	}
	// A standby may lag, so reads also go to the primary, whatever the URL says.
	config.ConnConfig.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	config.ConnConfig.ConnectTimeout = cmp.Or(config.ConnConfig.ConnectTimeout, defaultTimeout)
	if trustsAnyServer(&config.ConnConfig.Config) {
		config.ConnConfig.RequireAuth = cmp.Or(config.ConnConfig.RequireAuth, noClearPassword)
	}
	if err := applyClientParameters(&config.ConnConfig.Config, max(silence.Limit, 2*c.timeout)); err != nil {
		return nil, err
	}
	return c, nil
}

// portAndQuery matches the end of a URL that has a port, a database and parameters.
var portAndQuery = regexp.MustCompile(`:\d+/[^:@?]*\?\w+=.*`)

// hasPassword reports whether a URL without its scheme seems to hold a password. People rarely escape one, so it may
// contain any character. The user may contain an @ too, as in ann@server:PASSWORD@HOST or HOST:5432/DB?user=ann@server.
func hasPassword(rest string) bool {
	address := portAndQuery.ReplaceAllString(rest, "")
	login := address[:strings.LastIndex(address, "@")+1]
	return strings.Contains(login, ":") || strings.Contains(strings.ToLower(rest), "password=")
}

// freeText matches the parameters whose value may have an @: names, paths, locales and an application's own settings.
var freeText = regexp.MustCompile(`^(?i)(user|role|session_authorization|dbname|database|host|options|search_path|` +
	`\w*application_name|passfile|service\w*|ssl\w+|krb\w+|lc_\w+|\w+\.[\w.]+)=`)

// hasStrayAt reports whether a URL has an @ in any other parameter. In ann:123/ab?x=1@db, it ends a password, which
// the driver would take for a port, a database and a parameter.
func hasStrayAt(url string) bool {
	_, query, _ := strings.Cut(url, "?")
	return slices.ContainsFunc(strings.Split(query, "&"), func(parameter string) bool {
		return strings.Contains(parameter, "@") && !freeText.MatchString(parameter)
	})
}

// Open implements store.Connector.
func (c *connector) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	config := c.config.Copy()
	login := config.ConnConfig
	login.User = cmp.Or(opts.User, login.User)
	login.Database = cmp.Or(login.Database, login.User) // as PostgreSQL does
	d := &dialer{config: login, url: requireNamedCA(c.url), password: opts.Password}
	s, err := open(ctx, config, d, c.timeout, opts.Logger)
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", c, err)
	}
	return s, nil
}

// String implements store.Connector.
func (c *connector) String() string { return c.url }

// Servers implements store.NetworkConnector.
func (c *connector) Servers() []string {
	hosts := []string{c.config.ConnConfig.Host}
	for _, fallback := range c.config.ConnConfig.Fallbacks {
		hosts = append(hosts, fallback.Host)
	}
	for i, host := range hosts {
		if network, _ := pgconn.NetworkAddress(host, 0); network == "unix" {
			hosts[i] = "localhost"
		}
	}
	return slices.Compact(hosts) // sslmode=prefer lists each host twice
}
