package klatch

import (
	"maps"
	"net/http"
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
		cfg, err := c.node()
		if err != nil {
			t.Fatal(err)
		}
		values := map[string]string{}
		for _, setting := range cfg.Explain(nil) {
			values[setting.Key] = setting.Value
		}
		return values
	}
	if got, want := effective(typed), effective(named); !maps.Equal(got, want) {
		t.Errorf("settings = %v, want %v", got, want)
	}
}
