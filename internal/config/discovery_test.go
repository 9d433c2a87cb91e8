package config

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"klatch/store"
)

type databaseServer struct{}

func (databaseServer) Open(context.Context, store.OpenOptions) (store.Conn, error) { panic("unused") }
func (databaseServer) String() string                                              { return "db:" }
func (databaseServer) Servers() []string                                           { return []string{"db1"} }

func init() {
	store.Register("db", func(string) (store.Connector, error) { return databaseServer{}, nil })
}

func TestNetworkStoreDefaults(t *testing.T) {
	t.Chdir(t.TempDir())
	for settings, want := range map[string]struct {
		gossip        string
		seeds, secret bool   // in the store
		suffix        string // of the name
	}{
		"":                                 {AutoGossip, true, true, ""},
		"http=127.0.0.1:7170":              {AutoGossip, true, true, "-7170"},
		"http=127.0.0.1:0":                 {AutoGossip, true, true, "-[a-z2-7]{6}"},
		"secret-file=s":                    {AutoGossip, true, false, ""},
		"gossip=0.0.0.0:7946":              {"0.0.0.0:7946", true, true, ""},
		"gossip=off":                       {"", false, false, ""},
		"join=web1":                        {"0.0.0.0:7946", false, true, ""},
		"store.url=sqlite:x http=[::1]:80": {"127.0.0.1:7946", false, false, ""},
	} {
		texts := map[string]string{"store.url": "db:"}
		for setting := range strings.FieldsSeq(settings) {
			key, text, _ := strings.Cut(setting, "=")
			texts[key] = text
		}
		c, err := Parse(texts)
		named := c.Name == hostName()
		if want.suffix != "" {
			named = regexp.MustCompile("." + want.suffix + "$").MatchString(c.Name)
		}
		if err != nil || c.Gossip != want.gossip || c.SeedsInStore() != want.seeds ||
			c.SecretInStore() != want.secret || !named {
			t.Errorf("%q: gossip %q, seeds in store %v, secret in store %v, name %s, %v, want %+v",
				settings, c.Gossip, c.SeedsInStore(), c.SecretInStore(), c.Name, err, want)
		}
	}
	for says, texts := range map[string]map[string]string{
		"--gossip auto needs":           {"store.url": "sqlite:x", "gossip": "auto"},
		"does nothing without --gossip": {"store.url": "db:", "gossip": "off", "join": "web1"},
	} {
		if _, err := Parse(texts); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("Parse(%v) = %v, want %q", texts, err, says)
		}
	}
}
