package rules

import (
	"slices"
	"strings"

	"klatch/internal/sessiondb/races"
)

// defaultIndependent has the flash messages, return addresses and activity timestamps of well-known libraries. They
// change on many pages, so they would make most overlapping requests conflict. Never add what decides access or prices,
// such as CSRF and one-time tokens, OAuth state or view state.
//
// A name applies only with one of its frameworks or libraries, because a Flask application may keep a chat under
// "messages". A name that lists none says by itself what it holds.
var defaultIndependent = map[string][]string{
	"flash":         {"express", races.Go, races.GoAdapter, ""}, // connect-flash; the examples of scs and of the API
	"returnTo":      {"express"},                                // Passport, and many hand-made logins
	"messages":      {"passport"},
	"lastActivity":  nil, // many hand-made middlewares
	"last_activity": nil,

	"_messages":                       {"django", "asgi"}, // also the usual recipe for FastAPI
	"_session_security":               {"django"},         // django-session-security
	"_session_init_timestamp_":        {"django"},         // django-session-timeout
	"django_auto_logout_last_request": {"django"},         // django-auto-logout
	"oidc_login_next":                 {"django"},         // mozilla-django-oidc
	"CASNEXT":                         {"django"},         // django-cas-ng

	"fs_oauth_next": {"flask"}, // Flask-Security
	"_flashes":      {"flask"},
	"_flash":        {races.GoAdapter}, // gorilla/sessions

	"org.springframework.web.servlet.support.SessionFlashMapManager.FLASH_MAPS": nil,

	"SPRING_SECURITY_SAVED_REQUEST":    nil,
	"SPRING_SECURITY_LAST_EXCEPTION":   nil,
	"shiroSavedRequest":                nil,
	"org.zkoss.zk.ui.sys.RequestCount": nil,
}

// Libraries is what an application is built on.
type Libraries struct {
	Framework string   // a save takes it from its Response
	Others    []string // as the client names them, such as "passport"
}

func (l Libraries) has(name string) bool {
	return name == l.Framework || slices.Contains(l.Others, name)
}

// IsIndependent reports whether an attribute matches Settings.Independent, in an application with the given libraries.
func (s *Settings) IsIndependent(name string, used Libraries) bool {
	return slices.ContainsFunc(s.Independent, func(pattern string) bool {
		if pattern == "default" {
			needs, known := defaultIndependent[name]
			return known && (needs == nil || slices.ContainsFunc(needs, used.has))
		}
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return name == pattern || (isPrefix && strings.HasPrefix(name, prefix))
	})
}
