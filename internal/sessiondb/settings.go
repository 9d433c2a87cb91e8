package sessiondb

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/setting"
)

// Settings are [rules.Settings] as a node or a tenant configures them. Zero fields take their defaults.
type Settings rules.Settings

// maxIndependent limits the patterns in Settings.Independent, since a save matches each attribute against all of them.
const maxIndependent = 100

// parseIndependent validates the patterns for Settings.Independent. A lone "*" would turn validation off.
func parseIndependent(patterns []string) ([]string, error) {
	invalid := func(pattern string) bool {
		prefix := strings.TrimSuffix(pattern, "*")
		return prefix == "" || strings.Contains(prefix, "*") || strings.TrimSpace(pattern) != pattern
	}
	if len(patterns) > maxIndependent || slices.ContainsFunc(patterns, invalid) {
		return nil, errors.New("invalid pattern")
	}
	return append([]string{}, patterns...), nil // never nil, which selects the default
}

// Table declares the settings, with values that point into s. After changing it, run go generate ./cmd/klatch.
func (s *Settings) Table() []setting.Setting {
	return []setting.Setting{
		{Key: "session.idle", Default: "30m", PerTenant: true, MustAgree: true, Common: true, Value: lifetime(&s.Idle),
			Only: setting.GoAndAPI,
			Help: "idle `timeout` of new sessions, or never"},
		{Key: "session.first-idle", Default: "24h", PerTenant: true, MustAgree: true,
			Value: lifetime(&s.FirstIdle),
			Help: "idle `timeout` until a guest's second request, to expire crawlers, or never; " +
				"usually only for Go's middleware, but while space is scarce, for all frameworks and at most 10m"},
		{Key: "session.absolute", Default: "never", PerTenant: true, MustAgree: true,
			Value: lifetime(&s.Absolute),
			Help: "absolute `timeout` of new sessions, regardless of activity, or never; " +
				"scs uses its Lifetime instead"},
		{Key: "session.max-bytes", Default: "1MiB", PerTenant: true, MustAgree: true,
			Value: setting.Size(&s.MaxBytes, 1<<10, rules.MaxSessionBytes),
			Help:  "maximum size of a session in `bytes`, after compression"},
		{Key: "session.per-user", Default: "1000", PerTenant: true, MustAgree: true,
			Value: setting.Number(&s.MaxSessions, 1, users.MaxLimit),
			Help:  "maximum `number` of sessions per user"},
		{Key: "session.over-limit", Default: "drop-oldest", PerTenant: true, MustAgree: true,
			Value: setting.Choice(&s.OverLimit, map[string]rules.OverLimit{
				"drop-oldest": rules.DropOldest, "refuse": rules.Refuse}),
			Help: "`policy` for a login above that limit: drop-oldest or refuse"},
		{Key: "session.conflict", Default: "merge", PerTenant: true, MustAgree: true,
			Value: setting.Choice(&s.Conflict, map[string]rules.Conflict{
				"merge": rules.Merge, "strict": rules.Strict}),
			Help: "`policy` for a save in conflict with another: " +
				"merge (it may win or be dropped) or strict (it fails)"},
		{Key: "session.turns", Default: "on", PerTenant: true,
			Value: setting.Choice(&s.NoTurns, map[string]bool{"on": false, "off": true}),
			Help: "`mode` for the POSTs of one session: " +
				"on (they take turns) or off (they overlap, and one of two that conflict fails)"},
		{Key: "session.no-wait", PerTenant: true,
			Value: setting.Phrases(&s.NoWait, "up to 100 routes, such as POST /poll,/rooms/:id/events",
				races.ParsePatterns),
			Help: "`routes` that neither wait for a turn nor keep others waiting, such as a long poll: " +
				"POST /poll,/rooms/:id/events; their saves are still validated"},
		{Key: "session.independent", Default: "default", PerTenant: true, MustAgree: true,
			Value: setting.Names(&s.Independent, "up to 100 names or prefixes, such as default,lastSeen,hint.*",
				"end the name before it with *", parseIndependent),
			Help: "`attributes` that never conflict, and must not decide access or prices: default,lastSeen,hint.*; " +
				"default has the flash messages, return addresses and timestamps of well-known libraries"},
		{Key: "session.locking", Default: "optimistic", PerTenant: true, MustAgree: true,
			Only: setting.Go,
			Value: setting.Choice(&s.Locking, map[string]rules.Locking{
				"optimistic": rules.Optimistic, "exclusive": rules.Exclusive}),
			Help: "`mode` for the requests of one session: optimistic (concurrent) or exclusive (serialized)"},
		{Key: "session.lock-wait", Default: "5s", PerTenant: true,
			Only:  setting.GoAndAPI,
			Value: setting.Duration(&s.LeaseWait, 0, locks.MaxWait),
			Help:  "maximum `time` that a request waits for a session lock"},
		{Key: "session.mode", Default: "non-sticky", PerTenant: true, MustAgree: true, Common: true,
			Value: setting.Choice(&s.Sticky, map[string]bool{
				"non-sticky": false, "sticky": true}),
			Help: "load balancing `mode`: non-sticky (any node) or sticky (session affinity)"},
	}
}

// lifetime accepts a session timeout or "never".
func lifetime(field *time.Duration) setting.Value {
	v := setting.ValueOf(field, "a duration from 1s, such as 30m, or never", func(text string) (time.Duration, error) {
		if strings.EqualFold(text, "never") {
			return rules.Never, nil
		}
		return clock.ParseDuration(text)
	}, func(d time.Duration) bool { return rules.CheckTimeout("", d) == nil })
	v.Format = func() string { return formatLifetime(*field) }
	return v
}

// formatLifetime formats a session timeout as the value of a setting.
func formatLifetime(d time.Duration) string {
	if d == rules.Never {
		return "never"
	}
	return clock.FormatDuration(d)
}

func (s Settings) withDefaults() *rules.Settings {
	s.Locking = cmp.Or(s.Locking, rules.Optimistic)
	s.Conflict = cmp.Or(s.Conflict, rules.Merge)
	s.Idle = cmp.Or(s.Idle, 30*time.Minute)
	s.FirstIdle = cmp.Or(s.FirstIdle, 24*time.Hour)
	s.Absolute = cmp.Or(s.Absolute, rules.Never)
	s.MaxSessions = min(cmp.Or(s.MaxSessions, users.DefaultLimit), users.MaxLimit)
	s.LeaseWait = cmp.Or(s.LeaseWait, locks.DefaultWait)
	s.MaxBytes = cmp.Or(s.MaxBytes, 1<<20)
	if s.Independent == nil {
		s.Independent = []string{"default"}
	}
	return (*rules.Settings)(&s)
}

// scarceFirstIdle caps Settings.FirstIdle while space for sessions is running out. Clients that ignore cookies start a
// session with every request, and would otherwise take the space that logins need.
const scarceFirstIdle = 10 * time.Minute

// firstIdle returns the cap on the idle timeout of a new visitor's session, or zero for none.
func (m *Manager) firstIdle() time.Duration {
	return cmp.Or(m.firstIdleIfScarce(), max(m.Settings.FirstIdle, 0))
}

// firstIdleIfScarce is like firstIdle for a framework that has its own lifetimes. They stand while there is space.
func (m *Manager) firstIdleIfScarce() time.Duration {
	if !m.Records.Quotas.Scarce(m.Tenant, quota.Sessions) {
		return 0
	}
	return (*Settings)(m.Settings).ScarceFirstIdle()
}

// ScarceFirstIdle returns the cap on the idle timeout of a new guest while space is scarce, or zero for none.
func (s Settings) ScarceFirstIdle() time.Duration {
	if s.FirstIdle == rules.Never {
		return 0
	}
	return min(cmp.Or(s.FirstIdle, scarceFirstIdle), scarceFirstIdle)
}
