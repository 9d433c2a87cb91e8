package node

import (
	"strings"
	"sync"

	"go.uber.org/zap"
)

// ownSettings names a framework, and its counterparts of the node settings that its client ignores.
type ownSettings struct{ name, timeout, cookie, locks string }

// frameworks is keyed by the names that clients send with a save; see "Saving" in docs/contributing/clients.md.
var frameworks = map[string]ownSettings{
	"tomcat": {"Tomcat", "<session-timeout> in web.xml", "<cookie-config> in web.xml", "lockPaths of <Manager>"},
	"glassfish": {"GlassFish", "<session-timeout> in web.xml", "<cookie-config> in web.xml",
		"the property lockPaths in glassfish-web.xml"},
	"spring-boot": {"Spring Boot", "server.servlet.session.timeout (with Spring Session, spring.session.timeout)",
		"server.servlet.session.cookie.*", "klatch.lock-paths"},
	"webflux": {"WebFlux", "spring.session.timeout", "server.reactive.session.cookie.*", "ReactiveSessionLock"},
	"express": {"Express", "cookie.maxAge", "express-session's name and cookie options", "lockPaths"},
	"django":  {"Django", "SESSION_COOKIE_AGE", "SESSION_COOKIE_*", "LOCK_PATHS"},
	"flask":   {"Flask", "PERMANENT_SESSION_LIFETIME", "SESSION_COOKIE_*", "KLATCH_LOCK_PATHS"},
	"asgi":    {"FastAPI and Starlette", "max_age", "the arguments of SessionMiddleware", "lock_paths"},
}

// advice says what to use instead of a node setting.
func (own ownSettings) advice(key string) string {
	switch {
	case key == "session.idle":
		return "use " + own.timeout + " in the application"
	case key == "session.locking", key == "session.exclusive":
		return "use " + own.locks + " in the application"
	case key == "cookie.name": // removing it could let the proxy cache personal pages
		return "use " + own.cookie + " in the application, but keep this setting if you use klatch's proxy"
	case strings.HasPrefix(key, "cookie."):
		return "use " + own.cookie + " in the application"
	}
	return "its client has no such setting"
}

// ignoredLog warns once for each framework and setting, however many tenants share them. It is safe for concurrent use.
type ignoredLog struct {
	logger *zap.Logger
	warned sync.Map // [2]string{framework, key}
}

// WarnOfIgnoredSettings logs each setting that has been given for the tenant, but has no effect on a framework that
// has called. An operator who sets session.locking=exclusive would otherwise believe that Express locks.
func (t *Tenant) WarnOfIgnoredSettings(framework string) {
	own, known := frameworks[framework]
	if !known {
		return
	}
	for _, key := range t.ignored {
		if _, warned := t.ignoredLog.warned.LoadOrStore([2]string{framework, key}, true); !warned {
			t.ignoredLog.logger.Warn(key+" has no effect on "+own.name+": "+own.advice(key),
				zap.String("tenant", t.Name))
		}
	}
}
