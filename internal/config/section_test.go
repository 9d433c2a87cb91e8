package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"klatch/internal/setting"
)

// mail is the section of an imaginary module.
type mail struct {
	Listen, From, To string
	Buffer           uint64
}

var withMail = Schema{nil, new(mail)}

func (m *mail) Groups() []setting.Group {
	return []setting.Group{{Title: "Mail", Settings: []setting.Setting{
		{Key: "mail.listen", Short: "mail", Value: setting.Address(&m.Listen)},
		{Key: "mail.from", Needs: []string{"mail.listen"}, PerTenant: true, MustAgree: true,
			Value: setting.Text(&m.From)},
		{Key: "mail.to", PerTenant: true, NotInherited: true, Value: setting.Text(&m.To)},
		{Key: "mail.buffer", Default: "0", Value: setting.Size(&m.Buffer, 0, setting.Unbounded)},
	}}}
}

func (m *mail) TakeMemory(total uint64) uint64 {
	m.Buffer = cmp.Or(m.Buffer, total/8)
	return m.Buffer
}

func (m *mail) Listeners() []Listener { return []Listener{{Key: "mail", Address: m.Listen, API: true}} }

func (m *mail) Problems(*Config) []error { return m.TenantProblems() }

func (m *mail) TenantProblems() []error {
	if m.From != "" && m.From == m.To {
		return []error{errors.New("mail loop")}
	}
	return nil
}

// pairs parses key=value pairs that are separated by spaces.
func pairs(settings string) map[string]string {
	texts := map[string]string{}
	for setting := range strings.FieldsSeq(settings) {
		key, text, _ := strings.Cut(setting, "=")
		texts[key] = text
	}
	return texts
}

func parseWithMail(t *testing.T, settings string) *Config {
	t.Helper()
	c, err := withMail.Parse(pairs(settings))
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

func TestSectionIsValidated(t *testing.T) {
	for settings, want := range map[string]string{
		"mail.listen=:25":                            "set --tls.cert, --tls.key, --api-tokens",
		"mail.listen=127.0.0.1:7070":                 "--http and --mail are both",
		"mail.from=a":                                "does nothing without --mail:",
		"mail.listen=[::1]:25 mail.from=a mail.to=a": "mail loop",
		"mail=[::1]:25":                              `use "mail.listen"`,
		"mail.form=a":                                "--mail.form is unknown;",
		"news.listen=[::1]:119":                      "add the module",
	} {
		if _, err := withMail.Parse(pairs(settings)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Parse(%s) = %v, want an error with %q", settings, err, want)
		}
	}
}

func TestSectionIsCopiedForTenant(t *testing.T) {
	node := parseWithMail(t, "memory=64MiB mail.listen=[::1]:25 mail.from=a mail.to=b")
	tenant, _, err := node.ForTenant(pairs("mail.from=c"))
	if got, want := *Of[mail](&tenant), (mail{"[::1]:25", "c", "", 8 << 20}); got != want || err != nil {
		t.Errorf("the tenant's section = %v, %v; want %v", got, err, want)
	}
	if got, want := *Of[mail](node), (mail{"[::1]:25", "a", "b", 8 << 20}); got != want {
		t.Errorf("the node's section = %v, want %v", got, want)
	}
	if err := node.CheckTenant(pairs("mail.to=a"), nil); fmt.Sprint(err) != "mail loop" {
		t.Errorf("CheckTenant() = %v, want mail loop", err)
	}
}

func TestTenantKeepsSettingsOfAbsentModule(t *testing.T) {
	node := Default()
	stored := pairs("mail.from=a session.future=1")
	if _, unknown, err := node.ForTenant(stored); fmt.Sprint(unknown) != "[mail.from session.future]" || err != nil {
		t.Errorf("ForTenant() = %v, %v; want both keys reported", unknown, err)
	}
	if err := node.CheckTenant(pairs("mail.from=a session.idle=7d"), stored); err != nil {
		t.Errorf("CheckTenant(unchanged) = %v, want nil", err)
	}
	if err := node.CheckTenant(pairs("mail.from=b"), stored); !strings.Contains(fmt.Sprint(err), "lacks its module") {
		t.Errorf("CheckTenant(changed) = %v, want an error about the module", err)
	}
}

func TestTenantKeepsValueOfNewerRelease(t *testing.T) {
	node := Default()
	stored := pairs("session.consistency=future")
	if err := node.CheckTenant(pairs("session.consistency=future session.idle=7d"), stored); err != nil {
		t.Errorf("CheckTenant(unchanged) = %v, want nil", err)
	}
	for _, texts := range []string{"session.consistency=other", "session.consistency=future session.idle=soon"} {
		if err := node.CheckTenant(pairs(texts), stored); err == nil {
			t.Errorf("CheckTenant(%s) = nil, want an error", texts)
		}
	}
}

func TestClusterWideIgnoresSpellingAndInactiveSettings(t *testing.T) {
	core := Default()
	got := parseWithMail(t, "session.first-idle=1d session.max-bytes=1024KiB near.confirm-writes=0").ClusterWide()
	if want := core.ClusterWide(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("ClusterWide() = %v, want %v", got, want)
	}
}

func TestClusterWideIgnoresTheOrderOfLists(t *testing.T) {
	got := parseWithMail(t, "host=b.example,a.example").ClusterWide()["host"]
	if want := "a.example,b.example"; got != want {
		t.Errorf("host = %q, want %q", got, want)
	}
}
