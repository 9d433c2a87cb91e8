package postgres

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/proto"
	"klatch/store"
	"klatch/store/postgres/databaseurl"
)

func TestOpenExplainsMisconfiguration(t *testing.T) {
	t.Parallel()
	const guest = pgtest.Guest
	url, user := database(t)
	if _, err := server.Exec(user, "CREATE ROLE "+guest+" LOGIN PASSWORD '"+guest+"'"); err != nil {
		t.Fatal(err)
	}
	open := func(url, user, password string) error { return tryOpen(t, url, user, password) }
	fails := func(err error, want string) {
		t.Helper()
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Open = %v, want ErrInvalid containing %q", err, want)
		}
	}
	fails(open(url, guest, "hunter2"), "KLATCH_STORE_PASSWORD")
	fails(open(server.URL("none"), user, user), `CREATE DATABASE "none" OWNER "`+user+`"`)
	fails(open(server.URL(""), guest, guest), `CREATE DATABASE "`+guest+`" OWNER "`+guest+`"`)
	fails(open(url+"&nonsense=1", user, user), "parameters in the URL")
	fails(open(url+"&work_mem=much", user, user), "work_mem")
	fails(open(url+"&keepalives_idle=30s", user, user), "keepalives_idle=30s: use a whole number")
	fails(open(url+"&gssencmode=require", user, user), "lacks psql's gssencmode=require")

	// Each piece of advice leads to the next step.
	for _, step := range []struct{ user, advice string }{
		{guest, `CREATE SCHEMA IF NOT EXISTS klatch; GRANT USAGE, CREATE ON SCHEMA klatch TO "guest"`},
		{guest, ""},
		{user, `CREATE SCHEMA IF NOT EXISTS klatch; GRANT USAGE, CREATE ON SCHEMA klatch TO "` + user + `"`},
		{user, `GRANT SELECT, INSERT, UPDATE, DELETE ON klatch.records TO "` + user + `"`},
		{user, ""},
	} {
		err := open(url, step.user, step.user)
		if step.advice == "" {
			if err != nil {
				t.Errorf("Open as %s after following the advice = %v, want nil", step.user, err)
			}
			continue
		}
		fails(err, step.advice)
		if _, err := server.Exec(user, step.advice); err != nil {
			t.Fatal(err)
		}
	}
}

func TestURLs(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"postgres://app:hunter2@db1/shop":                  "must not hold a password",
		"postgres://db1/shop?password=hunter2":             "must not hold a password",
		"postgresql://db1/shop?sslmode=hunter":             "sslmode",
		"postgres:hunter2":                                 "use postgres://HOST/DATABASE",
		"postgres://db1/shop?timeout=2":                    "use a duration",
		"postgres://app@db1:5432,db2:5433/shop?timeout=3s": "",
		"postgres://db1/shop?target_session_attrs=primary": "",
	} {
		connector, err := store.Parse(url)
		if want == "" {
			if err != nil || connector.String() != url {
				t.Errorf("Parse(%q) = %v, %v, want the same URL", url, connector, err)
			}
			continue
		}
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Parse(%q) = %v, want ErrInvalid containing %q", url, err, want)
		}
		if shown := store.Redact(url); strings.Contains(shown, "hunter2") {
			t.Errorf("Redact(%q) = %q, want no password", url, shown)
		}
	}
}

func TestNewConnectionsUseCurrentPassword(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	pgtest.Require(t)
	own, err := pgtest.Start() // another test uses the guest of the shared server
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	exec := func(sql string) {
		if _, err := own.Exec("postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
	exec("CREATE ROLE " + pgtest.Guest + " SUPERUSER LOGIN PASSWORD 'old'")
	var password atomic.Value
	password.Store("old")
	current := func() string { return password.Load().(string) }
	connector, err := store.Parse(own.URL("postgres") + slowMachine)
	if err != nil {
		t.Fatal(err)
	}
	s, err := connector.Open(t.Context(), store.OpenOptions{User: pgtest.Guest, Password: current})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()

	exec("ALTER ROLE " + pgtest.Guest + " PASSWORD 'new'")
	password.Store("new")
	exec("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = '" + pgtest.Guest + "'")
	testkit.Eventually(t, 30*time.Second, func() error {
		_, err := s.Put(t.Context(), proto.NewKey("t", proto.KindSession, "a"), nil, store.PutOptions{TTL: time.Hour})
		return err
	})
}

func TestParseTellsAPasswordFromAUserWithAnAtSign(t *testing.T) {
	for _, password := range []string{"hunter2", "a?hunter2", "a@hunter2", "%hunter2", "12/hunter2", "a/b?c=hunter2"} {
		for _, user := range []string{"app", "app@server"} {
			url := "postgres://" + user + ":" + password + "@db1:5432/shop?sslmode=require"
			_, err := store.Parse(url)
			if err == nil || !strings.Contains(err.Error(), "must not hold a password") {
				t.Errorf("Parse(%q) = %v, want a refusal of the password", url, err)
			}
		}
	}
	for _, url := range []string{
		"postgres://db1:5432/shop?user=app@server", "postgres://app@db1:5432,db2:5432/shop?application_name=a@b",
	} {
		if _, err := store.Parse(url); err != nil {
			t.Errorf("Parse(%q) = %v, want no error", url, err)
		}
	}
}

func TestARefusedLoginNamesEachPlaceOfThePassword(t *testing.T) {
	for _, code := range []string{codeWrongPassword, classAuthorization + "000"} {
		err := notConnected(&pgx.ConnConfig{}, &pgconn.PgError{Code: code})
		for _, want := range []string{"correct the URL in KLATCH_STORE if it has a password", "KLATCH_STORE_PASSWORD"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("code %s: got %v, want %q in it", code, err, want)
			}
		}
	}
}

func TestParseRefusesAPasswordThatLooksLikeParameters(t *testing.T) {
	for url, refused := range map[string]bool{
		"postgres://ann:123/ab?x=hunter2@db/shop":                    true,
		"postgres://ann:123/ab?x=hunter2@db":                         true,
		"postgres://ann:123/ab?x=1&hunter2@db:5432/shop?pool=5":      true,
		"postgres://ann@server:123/ab?x=hunter2@db/shop?ssl=true":    true,
		"postgres://ann:p@hunter2/w?x=1@db/shop":                     true,
		"postgres://ann:123%2Fab%3Fx=hunter2@db/shop":                false,
		"postgres://ann:hunter2@db:5432/shop?x=a%40b":                false,
		"postgres://db:5432/shop?user=ann@server&password=a@hunter2": false,
		"postgres://db:5432/shop?role=ann@corp&shop.owner=ann@corp":  false,
		"postgres://db:5432/shop?sslmode=disable&passfile=/a@b/c":    false,
	} {
		converted, _ := databaseurl.Convert(url)
		_, err := store.Parse(converted)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "%2F") {
			t.Errorf("%s: got %v, want advice on escapes = %t", url, err, refused)
		}
		if shown := fmt.Sprint(err, store.Redact(converted)); strings.Contains(shown, "hunter2") {
			t.Errorf("%s: got %q, want no password", url, shown)
		}
	}
}
