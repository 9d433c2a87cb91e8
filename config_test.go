package klatch

import (
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"klatch/session"
)

func TestConfigFieldsEqualSettings(t *testing.T) {
	typed := Config{
		Idle: time.Hour, FirstIdle: session.Never, Absolute: 7 * 24 * time.Hour,
		Cookie: Cookie{
			Name: "shop", Path: "/shop", Domain: "shop.example", Secure: SecureAlways, SameSite: http.SameSiteNoneMode,
			Partitioned: true,
		},
		Locking: Locking{All: true, Exclusive: []string{"/a", "/b"}, ReadOnly: []string{"GET /"}, Wait: time.Second},
	}
	named := Config{Settings: map[string]string{
		"session.idle": "1h", "session.first-idle": "never", "session.absolute": "7d",
		"cookie.name": "shop", "cookie.path": "/shop", "cookie.domain": "shop.example",
		"cookie.secure": "always", "cookie.same-site": "none", "cookie.partitioned": "true",
		"session.locking": "exclusive", "session.exclusive": "/a,/b", "session.read-only": "GET /",
		"session.lock-wait": "1s",
	}}
	effective := func(c Config) map[string]string {
		cfg, err := nodeConfig(&c)
		if err != nil {
			t.Fatal(err)
		}
		values := map[string]string{}
		for _, setting := range cfg.Explain(nil) {
			values[setting.Key] = setting.Value
		}
		for key, value := range cfg.ClusterWide() {
			values["cluster-wide "+key] = value
		}
		return values
	}
	if got, want := effective(typed), effective(named); !maps.Equal(got, want) {
		t.Errorf("settings = %v, want %v", got, want)
	}
}

func TestOpenNamesTheInvalidField(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, config := range map[string]Config{
		"Store: ":                          {Store: "nowhere"},
		`Name "--store!"`:                  {Name: "--store!"}, // a value is not mistaken for a flag
		`Gossip "x"`:                       {Gossip: "x"},
		"Join does nothing without Gossip": {Gossip: "off", Join: []string{"localhost"}},
		"start the first one without Join": {Join: []string{"192.0.2.1"}},
		`FirstIdle "1ns"`:                  {FirstIdle: 1},
		`Absolute "-1h`:                    {Absolute: -time.Hour},
		`Locking.Wait "-1s"`:               {Locking: Locking{Wait: -time.Second}},
		"Locking.Exclusive: ":              {Locking: Locking{Exclusive: []string{"{"}}},
		"Locking.ReadOnly: ":               {Locking: Locking{ReadOnly: []string{"{"}}},
		"Cookie: ":                         {Cookie: Cookie{Name: "a b"}},
		`Cookie.Path "x"`:                  {Cookie: Cookie{Path: "x"}},
		`Cookie.Secure "yes"`:              {Cookie: Cookie{Secure: "yes"}},
		"Cookie.SameSite 9":                {Cookie: Cookie{SameSite: 9}},
		`Settings["session.idle"] "x"`:     {Idle: time.Hour, Settings: map[string]string{"session.idle": "x"}},
		`Settings["http"] needs a server`:  {Settings: map[string]string{"http": "127.0.0.1:0"}},
	} {
		if _, err := Open(config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open() = %v, want an error with %q", err, want)
		}
	}
}

func TestSplitUser(t *testing.T) {
	for url, want := range map[string][3]string{
		"couchbase://app:hunter2@db1:1,db2/shop?scope=s": {"couchbase://db1:1,db2/shop?scope=s", "app", "hunter2"},
		"couchbase://app:p%40ss%2F@db1/shop":             {"couchbase://db1/shop", "app", "p@ss/"},
		"couchbase://db1,db2/shop":                       {"couchbase://db1,db2/shop"},
		"sqlite:data@home/klatch.db":                     {"sqlite:data@home/klatch.db"},
		"sqlite:///data/me@home/klatch.db":               {"sqlite:///data/me@home/klatch.db"},
	} {
		if rest, user, password := splitUser(url); [3]string{rest, user, string(password)} != want {
			t.Errorf("splitUser(%q) = %q, %q, %q, want %q", url, rest, user, string(password), want)
		}
	}
}
