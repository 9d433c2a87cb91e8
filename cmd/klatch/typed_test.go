package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/secret"
)

// Settings as people type them, and files as Windows saves them.

func save(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func wantRefused(t *testing.T, says string, args ...string) {
	t.Helper()
	if _, err := run(t, args...); err == nil || !strings.Contains(err.Error(), says) {
		t.Errorf("klatch %q = %v, want an error with %q", args, err, says)
	}
}

// meaning returns a setting's parsed value as text.
func meaning(t *testing.T, key, text string) string {
	t.Helper()
	for _, s := range schema().Settings() {
		if s.Key == key {
			if err := s.Set(s.Clean(text)); err != nil {
				t.Errorf("%s: %v", key, err)
			}
			return s.Format()
		}
	}
	return "" // of a module that this build omits
}

func defaultOf(key string) string {
	for _, s := range schema().Settings() {
		if s.Key == key {
			return s.Default
		}
	}
	return "" // of a module that this build omits
}

func TestUnambiguousSettingsWorkLikeCleanOnes(t *testing.T) {
	t.Setenv("HOME", "/srv/ann")
	t.Setenv("USERPROFILE", "/srv/ann")
	for _, c := range []struct{ key, typed, clean string }{
		{"memory", "1 GiB", "1073741824"},
		{"memory", "1.5\u00a0GiB", "1536MiB"},
		{"memory", "512mi", "512MiB"},
		{"quota.sessions", "2.0 TiB", "2048GiB"},
		{"quota.sessions", "900 B", "900"},
		{"session.idle", "30 min", "30m"},
		{"session.idle", "Never", "never"},
		{"near.max-age", "1 hour 30 minutes", "90m"},
		{"log.level", "WARN", "warn"},
		{"cookie.same-site", "Strict", "strict"},
		{"cookie.partitioned", "Yes", "true"},
		{"session.turns", "false", "off"},
		{"gossip", "OFF", "off"},
		{"insecure", "HTTP, api,", "http,api"},
		{"join", "web1 web2;web3,", "web1,web2,web3"},
		{"store.bootstrap", "web1 web2", "web1,web2"},
		{"trusted-proxies", "10.0.0.0/8\n::1\n", "10.0.0.0/8,::1"},
		{"session.exclusive", "POST /order\r\n/cart/,", "POST /order,/cart/"},
		{"session.independent", "default, lastSeen,", "default,lastSeen"},
		{"redis.protected", "sess:*\nlock:*\n", "sess:*,lock:*"},
		{"redis.protected", "default, app:*", defaultOf("redis.protected") + ",app:*"},
		{"origin.url", "http://a/ http://b/,", "http://a/,http://b/"},
		{"secret-file", "~/secret", "/srv/ann/secret"},
		{"tls.cert", "~/my site.pem, b.pem", "/srv/ann/my site.pem,b.pem"},
		{"backup.dir", "~", "/srv/ann"},
	} {
		if got, want := meaning(t, c.key, c.typed), meaning(t, c.key, c.clean); got != want {
			t.Errorf("%s: %q means %s, want %s", c.key, c.typed, got, want)
		}
	}
}

func TestAmbiguousSettingsAreRefusedWithTheirCause(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, says := range map[string]string{
		"redis.protected: sess:* lock:*":        "separate the items with commas",
		"redis.protected: sess:*;lock:*":        "separate the items with commas",
		"redis.protected: '[sess:*, lock:*]'":   "quotes or brackets",
		`redis.protected: '"sess:*,lock:*"'`:    "quotes or brackets",
		"redis.protected: ','":                  "patterns of keys",
		"session.independent: default lastSeen": "separate the items with commas",
		"session.exclusive: /cart /order":       "separated by commas",
		"memory: 1GB":                           "1000 or of 1024: write 1GiB",
		"memory: 512m":                          "1000 or of 1024: write 512MiB",
		"memory: 1,5 GiB":                       "1MiB",
		"memory: 1.500 GiB":                     "1MiB",
		"session.idle: 30":                      "such as 30m",
		"session.idle: 1M":                      "such as 30m",
		"store.url: sqlite:$HOME/k.db":          "only a shell expands $HOME",
		"store.url: sqlite:${DIR:-/var}/k.db":   "only a shell expands ${DIR:-/var}",
		`store.url: sqlite:%APPDATA%\k.db`:      "only a shell expands %APPDATA%",
		"store.url: 'sqlite: /data/k.db'":       `begins with " "`,
		`store.url: cluster:"/data"`:            `begins with "\""`,
		"store.url: 'sqlite::memory:'":          "use memory:",
		"store.key-file: “/etc/key”":            `begins with "“"`,
		"secret-file: [a, b]":                   "one value, not a list",
		"session.independent: “a,b”":            "quotes or brackets",
		"session.independent: a，b":              "separate the items with commas",
		"host: *.shop.example":                  "put quotes around",
		"admin: [::1]:7071":                     "put quotes around",
		"session.independent:":                  "has no value",
		"redis.protected:\n# - sess:*":          "has no value",
		"store.url: cluster://data":             "absolute or a relative path",
		`store.user: '"ann"'`:                   "without quotes",
		"secret-file: ~ann/secret":              "only a shell expands ~ann",
	} {
		if strings.HasPrefix(line, "redis") && !hasModule("redis") {
			continue
		}
		save(t, "klatch.yaml", line)
		wantRefused(t, says, "check", "config", "--config", "klatch.yaml")
	}
}

func TestDefaultInAnotherSpellingNeedsNoOtherSetting(t *testing.T) {
	if !hasModule("backup") {
		t.Skip("this build has no backups")
	}
	mustRun(t, "serve", "--print-config", "--backup.every", "24 hours")
	wantRefused(t, "does nothing without", "serve", "--print-config", "--backup.every", "25 hours")
}

func TestStorePathsStartAtHomeUnlessDataIsInADirectoryNamedTilde(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Chdir(t.TempDir())
	for _, url := range []string{"sqlite:~/data/k.db", "cluster:~/data"} {
		if got, _ := (&config.Config{Store: url}).StoreDir(); filepath.Clean(got) != filepath.Join(home, "data") {
			t.Errorf("%s is in %q, want data in %s", url, got, home)
		}
	}

	if _, err := secret.File("~/secret").Make(); err != nil {
		t.Fatal(err)
	}
	wantRefused(t, "./~/k.db for the latter", "check", "config", "--store", "sqlite:~/k.db")
	wantRefused(t, "./~/secret for the latter", "check", "config", "--secret-file", "~/secret")
	if _, err := (&config.Config{Store: "sqlite:./~/k.db"}).SecretPath().Load(); err != nil {
		t.Errorf("secret of sqlite:./~/k.db: %v, want the one beside that file", err)
	}
}

func TestFilesFromWindowsWorkLikeCleanOnes(t *testing.T) {
	for name, as := range map[string]encoding.Encoding{
		"UTF-8":  unicode.UTF8BOM,
		"UTF-16": unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			mustRun(t, "init", "--ca-dir", "ca", "--certs-dir", ".certs", "--cert", "web1, web2,")
			key := secret.New()
			token := mustRun(t, "token", "new", "ops", "--scope", "admin", "--append-to", "tokens")
			save(t, "token", token)
			save(t, "key", key.Encode()+"\n")
			save(t, "password", "pässword\n")
			for _, path := range []string{
				"token", "tokens", "key", "password", ".certs/ca.pem", ".certs/web1.pem", ".certs/web1.key",
			} {
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				saved, _ := as.NewEncoder().String(strings.ReplaceAll(string(text), "\n", "\r\n"))
				save(t, path, saved)
			}

			for _, store := range []string{
				"etcds://127.0.0.1:1?cacert=.certs/ca.pem&cert=.certs/web1.pem&key=.certs/web1.key",
				"couchbases://127.0.0.1:1/b?ca-file=.certs/ca.pem&cert-file=.certs/web1.pem&key-file=.certs/web1.key",
			} {
				mustRun(t, "check", "config", "--store", store, "--secret-file", "key", "--store.key-file", "key",
					"--api-tokens", "tokens", "--tls.client-ca", ".certs/ca.pem",
					"--tls.cert", ".certs/web1.pem", "--tls.key", ".certs/web1.key")
			}
			if got, err := secret.File("key").Load(); err != nil || got[0] != key {
				t.Errorf("secrets = %v, %v; want %v", got, err, key)
			}
			if got, err := (&config.Config{StorePasswordFile: "password"}).ReadStorePassword(); got != "pässword" {
				t.Errorf("password = %q, %v; want pässword", got, err)
			}
			if got, err := cli.ReadToken("token"); got != strings.TrimSpace(token) {
				t.Errorf("token = %q, %v; want %q", got, err, token)
			}
			add := []string{"token", "new", "shop", "--scope", "write", "--append-to", "tokens"}
			if name == "UTF-16" {
				wantRefused(t, "save it as UTF-8", add...)
			} else {
				mustRun(t, add...)
			}
			mustRun(t, "check", "config", "--api-tokens", "tokens")
		})
	}
}

func TestPasswordFileWithoutAByteOrderMarkKeepsItsBytes(t *testing.T) {
	const want = " #p\xe4ss\ufeff "
	c := config.Config{StorePasswordFile: filepath.Join(t.TempDir(), "password")}
	save(t, c.StorePasswordFile, want+"\r\n")
	if got, err := c.ReadStorePassword(); got != want {
		t.Errorf("password = %q, %v; want %q", got, err, want)
	}
}

func TestCheckConfigRefusesWhatServeWould(t *testing.T) {
	t.Chdir(t.TempDir())
	save(t, "password", "password")
	save(t, "secret", secret.New().Encode())
	mustRun(t, "init", "first")
	const login = " --store.user klatch --store.password-file password"
	for flags, says := range map[string]string{
		"--store couchbase://127.0.0.1:8091/b" + login:                  "port of the web console",
		"--store couchbase://127.0.0.1:1/b?durability=majority" + login: "use full or fast",
		"--store couchbase://127.0.0.1:1/b":                             "no user or no password",
		"--store couchbases://127.0.0.1:1/b?ca-file=none.pem" + login:   "none.pem",
		"--store couchbase://127.0.0.1:1/b --backup.dir b" + login:      "no snapshots",
		"--store etcd://127.0.0.1:port":                                 "HOST:PORT",
		"--store etcd://127.0.0.1:1 --store.user klatch":                "only one of user and password",
		"--store etcds://127.0.0.1:1?cacert=password":                   "has no certificate",
		"--store sqlite:first":                                          "it is a directory",
		"--store sqlite:password/klatch.db":                             "not writable",
		"--store cluster:new":                                           "klatch init new",
		"--store cluster:new --secret-file secret":                      "new has no cluster",
		"--store cluster:first --store.voters 0":                        "holds data",
		"--gossip localhost:7946":                                       "not IP:port",
		"--cluster " + strings.Repeat("a", 300):                         "300 bytes",
	} {
		if strings.Contains(flags, "backup") && !hasModule("backup") {
			continue
		}
		wantRefused(t, says, strings.Fields("check config "+flags)...)
	}
	if hasModule("proxy") {
		const proxy = "check config --proxy 127.0.0.1:1 --origin http://127.0.0.1:2 --cache.disk "
		wantRefused(t, "not a directory", strings.Fields(proxy+"password")...)
		mustRun(t, strings.Fields(proxy+"new/cache")...)
	}
	mustRun(t, "check", "config", "--store", "cluster:first")
	mustRun(t, strings.Fields("check config --store couchbase://127.0.0.1:1,/b?durability=FAST"+login)...)

	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
	mustRun(t, "check", "config")
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")
	wantRefused(t, "OTEL_EXPORTER_OTLP_PROTOCOL", "check", "config")
}
