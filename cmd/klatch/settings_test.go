package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"klatch/internal/config"
	"klatch/internal/membership/drift"
	"klatch/internal/setting"
)

//go:generate go test -run ^TestSettingsReferenceIsComplete$ . -update

var update = flag.Bool("update", false, "write docs/reference/settings.md")

func TestSettingsReferenceIsComplete(t *testing.T) {
	const path = "../../docs/reference/settings.md"
	want := reference()
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	// The page may have more sections, for modules that this build omits.
	sections := strings.Split(string(got), "\n## ")
	for section := range strings.SplitSeq(want, "\n## ") {
		if !slices.Contains(sections, section) {
			title, _, _ := strings.Cut(section, "\n")
			t.Errorf("%s is out of date under %q: run go generate ./cmd/klatch", path, title)
		}
	}
}

// reference generates docs/reference/settings.md.
func reference() string {
	var b strings.Builder
	b.WriteString(`# Settings

<!-- Generated from the tables of settings by: go generate ./cmd/klatch -->

Flags override environment variables, which override the file:

` + "```sh" + `
klatch serve --session.per-user 20
KLATCH_SESSION_PER_USER=20 klatch serve    # upper case, with _ for . and -
klatch serve --config klatch.yaml          # session.per-user: 20, or session: {per-user: 20}
klatch serve --print-config                # the merged settings
` + "```" + `

Unknown or invalid settings keep a node from starting. So does an empty variable or flag that would erase a value,
because it often comes from an unset shell variable. Only a listener can be turned off with an empty flag: --admin=.
To empty a list that has a default, write [] in the file.
A Go program reads only klatch.Config, whose Settings field takes these names.

| Kind | Write | Refused, because it is ambiguous |
|---|---|---|
| Duration | 90s, 30 min, 1h 30m, 7 days | 30, which has no unit; 1M, which may be a month |
| Size | 1048576, 1MiB, 1.5 GiB, 512Mi | 1GB and 1G, which may count in steps of 1000 or of 1024 |
| Switch or choice, in either case | true, yes, on; false, no, off; the name of a choice | |
| List | Items with commas or line breaks between them, or a repeated flag | A space or a semicolon in a key or name |
| List of hosts or URLs | The same, or spaces or semicolons | |
| Path, also after sqlite: | An absolute or relative one, or ~/PATH | $HOME/ and ~ann/; ~/ beside a directory named ~ |

A path must not begin with a space, a quote, ${NAME} or %NAME%. If that is really its name, put ./ before it.

Files are in UTF-8, or in UTF-16 with a byte order mark, and may have Windows line endings. Only the certificate files
in a PostgreSQL URL must have no byte order mark.

` + "`klatch check config`" + ` takes the same settings, and runs the checks of a start that need no connection.
It does not open the store, not even a SQLite file, and neither binds a port nor looks up a host.

A network store is PostgreSQL, etcd or Couchbase. With gossip set to auto, a node listens on the address that reaches
that store, on the first free port from 7946 to 7955. Under Docker Compose, {replica} at the end of a node's name
becomes the number of its container.

Changes need a restart, except for the cache rules. The notes mean:

- **reloaded**: the node rereads the named file when it changes.
- **tenant**: a tenant can override it at runtime: ` + "`klatch tenant set shop --set session.per-user=20`" + `.
- **all nodes**: use the same value everywhere, or the nodes report ` + "`settings-differ`" + `.
- **only for Go's middleware**, or also for direct API calls: the clients for Java, Node.js and Python follow their
  framework's own settings instead, as do scs and gorilla/sessions. If you set it, a node warns when one of the three
  clients first changes an existing session.

Sessions on the Redis port are plain keys, to which no setting under "Sessions" applies.
`)
	for _, group := range schema().Groups() {
		fmt.Fprintf(&b, "\n## %s\n\n| setting | default | description | notes |\n|---|---|---|---|\n", group.Title)
		for _, s := range group.Settings {
			var standard string
			var notes []string
			if s.Default != "" {
				standard = "`" + s.Default + "`"
			}
			if s.PerTenant {
				notes = append(notes, "tenant")
			} else if s.Reloaded {
				notes = append(notes, "reloaded")
			}
			help := strings.ReplaceAll(s.Help, "`", "")
			if s.Bounds != "" && s.Bounds != "no less than 0" {
				help += " (" + strings.TrimPrefix(s.Bounds, "from ") + ")"
			}
			if s.Short != "" {
				help += ". Short flag: `--" + s.Short + "`"
			}
			if s.MustAgree {
				notes = append(notes, "all nodes")
			}
			name := "`" + s.Key + "`"
			if s.Only != "" { // a phone shows only the first columns
				name += "<br>**only for " + string(s.Only) + "**"
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s |\n",
				name, standard, strings.ReplaceAll(help, "|", `\|`), strings.Join(notes, ", "))
		}
	}
	return b.String()
}

func TestEverySettingCanBeNested(t *testing.T) {
	want, err := run(t, "serve", "--print-config", "--store.url", "memory:", "--session.idle", "7d")
	var flat map[string]any
	if err != nil || yaml.Unmarshal([]byte(want), &flat) != nil || flat["store.url"] != "memory:" {
		t.Fatalf("--print-config = %s, %v; want YAML with the store", want, err)
	}
	nested := map[string]any{}
	for key, value := range flat {
		group, name, dotted := strings.Cut(key, ".")
		if !dotted {
			nested[key] = value
			continue
		}
		if _, clash := flat[group]; clash {
			t.Fatalf("%s is both a setting and the group of %s", group, key)
		}
		if nested[group] == nil {
			nested[group] = map[string]any{}
		}
		nested[group].(map[string]any)[name] = value
	}
	text, err := yaml.Marshal(nested)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "klatch.yaml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := run(t, "serve", "--print-config", "--config", path); got != want || err != nil {
		t.Errorf("--print-config with a nested file = %s, %v; want %s", got, err, want)
	}
}

func TestEnvironmentVariables(t *testing.T) {
	for variables, valid := range map[string]bool{
		"STORE=memory:":                        true,
		"STORE_URL=memory:":                    true,
		"STORE=memory: STORE_URL=sqlite:other": false,
		"STORE=memory: PORT=7070":              false,
		// Kubernetes injects these for Services named klatch and klatch-admin.
		"STORE=memory: SERVICE_HOST=10.0.0.1 SERVICE_PORT=7070 SERVICE_PORT_HTTP=7070 PORT=tcp://10.0.0.1:7070 " +
			"PORT_7070_TCP=tcp://10.0.0.1:7070 PORT_7070_TCP_PORT=7070 PORT_7946_UDP_PROTO=udp " +
			"ADMIN_SERVICE_HOST=10.0.0.2 ADMIN_PORT=tcp://10.0.0.2:7071 ADMIN_PORT_7071_TCP_ADDR=10.0.0.2": true,
	} {
		t.Run(variables, func(t *testing.T) {
			for variable := range strings.FieldsSeq(variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv("KLATCH_"+name, value)
			}
			if got, err := printed(t, "store.url"); (err == nil) != valid || valid && got != "'memory:'" {
				t.Errorf("store.url = %s, %v; want valid = %t", got, err, valid)
			}
		})
	}
}

func TestEverySettingThatMustAgreeIsCompared(t *testing.T) {
	for _, s := range schema().Settings() {
		if !s.MustAgree || s.IsYAML { // only its module can write a valid document
			continue
		}
		texts := map[string]string{}
		meetNeeds(s, texts)
		standard, err := schema().Parse(texts)
		if err != nil {
			t.Fatal(err)
		}
		own := drift.Settings(standard.ClusterWide())
		peer := drift.Settings(withOtherValue(t, s, texts).ClusterWide())
		want := strings.Join(slices.Sorted(strings.SplitSeq(s.Default, ",")), ",") // lists are reported in order
		if value, has := own[s.Key]; !has || value != want {
			t.Errorf("%s is reported as %q, %t; want its default, %q", s.Key, value, has, want)
		}
		if peer[s.Key] != texts[s.Key] || peer.Digest() == own.Digest() {
			t.Errorf("%s=%s is reported as %q with digest %s, want that value and a digest other than %s",
				s.Key, texts[s.Key], peer[s.Key], peer.Digest(), own.Digest())
		}
	}
}

// meetNeeds adds the settings that s needs to texts. Each is a listen address or a URL.
func meetNeeds(s setting.Setting, texts map[string]string) {
	for _, other := range schema().Settings() {
		if len(s.Needs) == 0 || other.Key != s.Needs[0] || texts[other.Key] != "" {
			continue
		}
		texts[other.Key] = "http://127.0.0.1:1/a"
		if strings.HasSuffix(other.Key, ".listen") {
			texts[other.Key] = "127.0.0.1:0"
		}
		meetNeeds(other, texts)
	}
}

// withOtherValue adds a valid value of s other than its default to texts, and parses them. It tries common values and
// the words of the help.
func withOtherValue(t *testing.T, s setting.Setting, texts map[string]string) *config.Config {
	t.Helper()
	for word := range strings.FieldsSeq("2h 2MiB 2 true /a " + s.Help) {
		texts[s.Key] = strings.TrimRight(word, ",")
		if c, err := schema().Parse(texts); err == nil && texts[s.Key] != s.Default {
			return &c
		}
	}
	t.Fatalf("found no other value for %s: give an example in its help", s.Key)
	return nil
}
