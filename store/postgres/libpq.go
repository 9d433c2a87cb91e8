package postgres

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"klatch/internal/platform/silence"
	"klatch/store"
)

// pgx does not know some of the parameters that psql's library, libpq, handles itself. It would send them to the server
// as settings, and the server would refuse the connection. See
// https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-PARAMKEYWORDS.

// unsupported has the libpq parameters whose features pgx lacks, each with the values that need no feature.
var unsupported = map[string][]string{
	"gssencmode": {"disable", "prefer"}, "gssdelegation": {"0"}, "gsslib": nil,
	"hostaddr": nil, "load_balance_hosts": {"disable"}, "requirepeer": nil, "requiressl": {"0"},
	"sslcompression": {"0"}, "sslcrl": nil, "sslcrldir": nil, "sslkeylogfile": nil,
	"ssl_min_protocol_version": {"TLSv1", "TLSv1.1", "TLSv1.2"}, "ssl_max_protocol_version": {"TLSv1.3"},
}

// applyClientParameters takes libpq's own parameters out of the settings for the server, and applies them. By default,
// a connection fails once it has been silent for silenceLimit. Otherwise each silent one in the pool would cost an
// operation its time.
func applyClientParameters(config *pgconn.Config, silenceLimit time.Duration) error {
	parameters := config.RuntimeParams
	for name, harmless := range unsupported {
		if value := parameters[name]; value != "" && !slices.Contains(harmless, value) {
			return fmt.Errorf("%w: klatch's driver lacks psql's %s=%.40s: remove it from the URL",
				store.ErrInvalid, name, value)
		}
		delete(parameters, name)
	}
	parameters["application_name"] = cmp.Or(
		parameters["application_name"], parameters["fallback_application_name"], "klatch")
	delete(parameters, "fallback_application_name")

	enabled := 1
	var idle, interval, count, userTimeout int // 0 selects the default
	for name, to := range map[string]*int{
		"keepalives": &enabled, "keepalives_idle": &idle, "keepalives_interval": &interval, "keepalives_count": &count,
		"tcp_user_timeout": &userTimeout,
	} {
		if text := parameters[name]; text != "" {
			number, err := strconv.ParseUint(text, 10, 31)
			if err != nil {
				return fmt.Errorf("%w: %s=%.40s: use a whole number, as for psql", store.ErrInvalid, name, text)
			}
			*to = int(number)
		}
		delete(parameters, name)
	}
	const unchanged = -1
	keepAlive := net.KeepAliveConfig{
		Enable:   enabled != 0,
		Idle:     cmp.Or(time.Duration(idle)*time.Second, unchanged),
		Interval: cmp.Or(time.Duration(interval)*time.Second, unchanged),
		Count:    cmp.Or(count, unchanged),
	}
	silenceLimit = cmp.Or(time.Duration(userTimeout)*time.Millisecond, silenceLimit)
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if tcp, ok := conn.(*net.TCPConn); ok {
			silence.Detect(tcp, silenceLimit)
			_ = tcp.SetKeepAliveConfig(keepAlive) // the connection is usable without
		}
		return conn, err
	}
	return nil
}
