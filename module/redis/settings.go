package redis

import (
	"errors"
	"strings"

	"klatch/internal/config"
	"klatch/internal/record/quota"
	"klatch/internal/setting"
)

// protectedKeys matches the default key names of PHP, Express, Flask, Rack, Spring, Symfony, Django, scs, redistore and
// Redisson sessions, and common names of locks.
const protectedKeys = "PHPREDIS_SESSION:*,sess:*,session:*,session_*,rack:session:*,spring:session:*,sf_s*," +
	":?:django.contrib.sessions.*,scs:session:*,redisson:tomcat_session:*,lock:*,locks:*"

// settings is the module's section of the configuration.
type settings struct {
	listen    string
	advertise string
	protected []string // patterns of keys that hold sessions or locks
	maxMemory int64
	policy    quota.Policy
}

// Groups implements config.Section.
func (s *settings) Groups() []setting.Group {
	return []setting.Group{{Topic: "redis", Title: "Redis protocol", Settings: []setting.Setting{
		{Key: "redis.listen", Short: "redis", Common: true, Value: setting.Address(&s.listen),
			Help: "listen `address` for Redis clients, such as 127.0.0.1:6380"},
		{Key: "redis.advertise", Needs: []string{"redis.listen"}, Value: config.Dialable(&s.advertise),
			Help: "`address` that Sentinel clients are given for this node, for NAT or TLS host names"},
		{Key: "redis.maxmemory", Default: "512MiB", PerTenant: true, MustAgree: true,
			Value: setting.Size(&s.maxMemory, 0, setting.Unbounded),
			Help:  "stored `bytes` of a tenant's Redis keys, except protected ones; 0 means unlimited"},
		{Key: "redis.maxmemory-policy", Default: "noeviction", PerTenant: true, MustAgree: true,
			Value: setting.Choice(&s.policy, map[string]quota.Policy{
				"noeviction": quota.NoEviction, "allkeys-lru": quota.AllKeysLRU,
				"volatile-lru": quota.VolatileLRU, "volatile-ttl": quota.VolatileTTL}),
			Help: "`policy` at that limit: noeviction (writes fail with OOM), allkeys-lru, volatile-lru or " +
				"volatile-ttl"},
		{Key: "redis.protected", Default: protectedKeys, MustAgree: true,
			Value: setting.Names(&s.protected, "patterns of keys", "write ?", parseProtected),
			Help: "`patterns` of session and lock keys: never evicted, and counted against --quota.sessions; " +
				"the word default keeps the default ones: default,shop:sess:*"},
	}}}
}

// parseProtected returns the patterns in texts. As in session.independent, the word default stands for the default.
func parseProtected(texts []string) (patterns []string, err error) {
	for _, text := range texts {
		switch text {
		case "":
			return nil, errors.New("a pattern is empty")
		case "default":
			patterns = append(patterns, strings.Split(protectedKeys, ",")...)
		default:
			patterns = append(patterns, text)
		}
	}
	return patterns, nil
}

// Listeners implements config.Listening.
func (s *settings) Listeners() []config.Listener {
	return []config.Listener{{Key: listener, Address: s.listen, API: true, Raw: true}}
}

// TakeMemory implements config.MemoryUser. The share is that of small commands and replies; see resp.Options.Buffers.
func (s *settings) TakeMemory(total uint64) uint64 {
	if s.listen == "" {
		return 0
	}
	return total / 8
}

// SetQuotas implements config.Limiting.
func (s *settings) SetQuotas(limits *quota.Limits) {
	limits.Cache = s.maxMemory
	limits.Policy = s.policy
}
