package postgres

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"klatch/store"
	"klatch/store/internal/driver"
)

// SQLSTATE codes and classes.
const (
	codeDivisionByZero     = "22012" // raised deliberately when a precondition fails
	codeInvalidValue       = "22023"
	codeWrongPassword      = "28P01"
	codeReadOnly           = "25006"
	codeNoDatabase         = "3D000"
	codeNoTable            = "42P01"
	codeSerialization      = "40001"
	codeDeadlock           = "40P01"
	codeLockTimeout        = "55P03"
	codeDiskFull           = "53100"
	codeTooManyConnections = "53300"
	codePermission         = "42501"
	classAuthorization     = "28"
	classSyntaxOrUndefined = "42"
)

var (
	// errLate means that a transaction reached the server after its deadline, according to the server's clock.
	errLate = errors.New("the server has received the write too late, or its clock has changed")
	// errUnconfirmed means that a commit is on the primary but was not acknowledged by a standby.
	errUnconfirmed = fmt.Errorf("%w: the wait for a standby was canceled", store.ErrAmbiguous)
	errNoStandby   = &store.RefusedError{
		Reason: "no synchronous standby of PostgreSQL confirms commits: start or reconnect the standby, " +
			"or accept writes without one by clearing synchronous_standby_names",
		Cause: store.ErrNoStandby,
	}
)

func unavailable(err error) error {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	if ok && (refusal.Code == codeNoTable || refusal.Code == codeNoDatabase) {
		err = fmt.Errorf("%w: %w", store.ErrMissing, err)
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
}

// queryFailed is unavailable for a statement on an open connection.
func queryFailed(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no reply on an open connection: if the server is up, "+
			"look in pg_stat_activity for a session that has locked klatch.records: %w", err)
	}
	return unavailable(err)
}

// code returns the SQLSTATE of a server error, or "". FATAL errors also yield "", because the server then closes the
// connection without guaranteeing a rollback.
func code(err error) string {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	if ok && refusal.Severity != "FATAL" && refusal.SeverityUnlocalized != "FATAL" {
		return refusal.Code
	}
	return ""
}

// writeFailed maps the error of a batch that was sent to a store error.
func writeFailed(err error) error {
	switch {
	case errors.Is(err, errUnconfirmed), errors.Is(err, store.ErrReplaced), errors.Is(err, store.ErrConflict):
		return err
	case code(err) == codeDiskFull:
		return driver.NoSpace("the disk of the database is full", err)
	case code(err) != "", pgconn.SafeToRetry(err), errors.As(err, new(pgx.ErrPreprocessingBatch)):
		return queryFailed(err)
	}
	return fmt.Errorf("%w: %w", store.ErrAmbiguous, err)
}

// repeatable reports whether the server rolled a batch back because of contention, in which case it is safe to retry.
func repeatable(err error) bool {
	return code(err) == codeSerialization || code(err) == codeDeadlock
}

// operatorError describes a misconfiguration that an operator must fix before the store can be used.
type operatorError struct {
	advice string
	cause  error
}

func (e *operatorError) Error() string { return fmt.Sprintf("%s (%v)", e.advice, e.cause) }
func (e *operatorError) Unwrap() error { return e.cause }

// notConnected wraps a connection error, adding an operatorError if the cause is a misconfiguration.
func notConnected(conn *pgx.ConnConfig, err error) error {
	refusal, refused := errors.AsType[*pgconn.PgError](err)
	user := pgx.Identifier{conn.User}.Sanitize()
	database := pgx.Identifier{conn.Database}.Sanitize()
	advice := ""
	switch {
	case errors.As(err, new(*operatorError)):
	case limitAdvice(err) != "": // no operatorError: a node that starts waits for room, as during a rolling update
		err = fmt.Errorf("%s (%w)", limitAdvice(err), err)
	case isUntrusted(err):
		advice = "this machine does not trust the certificate of the server: " +
			"name the server in the URL as its certificate does, and the file of its authority with sslrootcert=FILE"
	case conn.RequireAuth == noClearPassword && strings.Contains(err.Error(), "require_auth"):
		advice = "the server asks for the password itself, but this node has not verified who it is: " +
			"add sslmode=verify-full and sslrootcert=FILE to the URL or, on a trusted network, require_auth=password"
	case !refused && requiresTLS(conn) && strings.Contains(err.Error(), "server refused TLS"):
		advice = "the server does not offer TLS, which the URL requires: set ssl = on there or, " +
			"on a trusted network, use sslmode=disable"
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("no connection to %s: the server does not reply, or all connections are busy: %w",
			conn.Host, err)
	case !refused:
	case strings.Contains(refusal.Message, "unsupported startup parameter"): // PgBouncer has one code for all errors
		advice = "PgBouncer refuses a setting in the URL: remove it, and use ALTER ROLE " + user + " SET instead"
	case refusal.Code == codeWrongPassword:
		advice = "wrong user or password: " + whereLogin
	case strings.HasPrefix(refusal.Code, classAuthorization):
		advice = "the server rejects this user: check pg_hba.conf, and " + whereLogin
	case refusal.Code == codeNoDatabase:
		advice = fmt.Sprintf("the database does not exist: run this as an administrator: CREATE DATABASE %s OWNER %s",
			database, user)
	case refusal.Code == codePermission:
		advice = fmt.Sprintf("the user may not create the table: run this in the database %s as an administrator: "+
			"CREATE SCHEMA IF NOT EXISTS klatch; GRANT USAGE, CREATE ON SCHEMA klatch TO %s",
			database, user)
	case strings.HasPrefix(refusal.Code, classSyntaxOrUndefined), refusal.Code == codeInvalidValue:
		advice = "klatch needs PostgreSQL 15 or newer, and only parameters in the URL that this server knows"
	}
	if advice != "" {
		err = &operatorError{advice, err}
	}
	return unavailable(err)
}

// isUntrusted reports whether err rejects the server's certificate. With sslmode=verify-ca, pgx checks it itself.
func isUntrusted(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(x509.HostnameError)) ||
		errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.CertificateInvalidError))
}

// requiresTLS reports whether conn never falls back to a connection without TLS.
func requiresTLS(conn *pgx.ConnConfig) bool {
	isPlain := func(attempt *pgconn.FallbackConfig) bool { return attempt.TLSConfig == nil }
	return conn.TLSConfig != nil && !slices.ContainsFunc(conn.Fallbacks, isPlain)
}
