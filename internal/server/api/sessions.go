package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/web/problem"
	"klatch/proto"
)

// attributes maps a session's attribute names to their JSON values.
type attributes map[string]json.RawMessage

// UnmarshalJSON implements json.Unmarshaler. It rejects names with unpaired surrogates, which all decode to U+FFFD and
// could make distinct names collide.
func (a *attributes) UnmarshalJSON(text []byte) error {
	return unmarshalNamed(text, (*map[string]json.RawMessage)(a))
}

func unmarshalNamed(text []byte, into *map[string]json.RawMessage) error {
	if err := json.Unmarshal(text, into); err != nil {
		return err
	}
	for name := range *into {
		if strings.ContainsRune(name, utf8.RuneError) {
			return fmt.Errorf("attribute name %.64q has a character that is not Unicode", name)
		}
	}
	return nil
}

func (a attributes) values() map[string]session.Value {
	values := make(map[string]session.Value, len(a))
	for name, text := range a {
		values[name] = session.JSON(text)
	}
	return values
}

func (a tenantAPI) createSession(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Attributes attributes `json:"attributes"`
		Idle       duration   `json:"idle"`
		Absolute   duration   `json:"absolute"`
		User       string     `json:"principal"`
		Label      string     `json:"label"`
		Remember   bool       `json:"remember"`
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	s, err := a.Sessions.Create(r.Context(), session.Draft{
		Attributes: body.Attributes.values(),
		Idle:       time.Duration(body.Idle),
		Absolute:   time.Duration(body.Absolute),
		User:       body.User,
		Label:      body.Label,
	})
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	s.Remember(body.Remember)
	w.Header().Set("Location", "/v1/sessions/"+s.ID())
	w.Header().Set("ETag", etag(s.Version()))
	a.setCookie(w, r, s)
	writeEncoded(w, http.StatusCreated, sessionJSON(s, s.Token().Secret)) // the only response that contains the secret
}

func (a tenantAPI) getSession(w http.ResponseWriter, r *http.Request) {
	load, ok := a.loadOptions(w, r, "consistency", "passive")
	if !ok {
		return
	}
	s, err := a.Sessions.Load(r.Context(), r.PathValue("id"), load)
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	if matchesAny(r.Header.Values("If-None-Match"), s.Version()) {
		w.Header().Set("ETag", etag(s.Version()))
		w.WriteHeader(http.StatusNotModified)
		return
	}
	writeSession(w, s)
}

func (a tenantAPI) patchSession(w http.ResponseWriter, r *http.Request) {
	var patch mergePatch
	if !a.readJSON(w, r, &patch) {
		return
	}
	a.updateSession(w, r, patch.applyTo)
}

func (a tenantAPI) putSession(w http.ResponseWriter, r *http.Request) {
	var content attributes
	if !a.readJSON(w, r, &content) {
		return
	}
	a.updateSession(w, r, func(s *session.Session) error {
		s.Replace(content.values())
		return nil
	})
}

// addToSession atomically increments integer attributes. The increments apply to the latest revision, so concurrent
// updates are not lost.
func (a tenantAPI) addToSession(w http.ResponseWriter, r *http.Request) {
	var body attributes
	if !a.readJSON(w, r, &body) {
		return
	}
	numbers := make(map[string]int64, len(body))
	for name, text := range body {
		n, err := strconv.ParseInt(string(text), 10, 64)
		if err != nil {
			problem.BadRequest("%.64q must be a whole number, such as 1 or -1.", name).Write(w)
			return
		}
		numbers[name] = n
	}
	a.updateSession(w, r, func(s *session.Session) error {
		for name, n := range numbers {
			s.Add(name, n)
		}
		return nil
	})
}

// appendToSession atomically appends one item to each list named in the body, so concurrent appends are not lost.
func (a tenantAPI) appendToSession(w http.ResponseWriter, r *http.Request) {
	var items attributes
	if !a.readJSON(w, r, &items) {
		return
	}
	a.updateSession(w, r, func(s *session.Session) error {
		for name, item := range items {
			s.Append(name, item)
		}
		return nil
	})
}

// updateSession applies change to the session's latest revision, provided that the request's preconditions hold.
func (a tenantAPI) updateSession(w http.ResponseWriter, r *http.Request, change func(*session.Session) error) {
	load, ok := a.loadOptions(w, r, "consistency", "passive", "conflict", "release", "wait")
	if !ok {
		return
	}
	commit, ok := commitOptions(w, r)
	if !ok {
		return
	}
	commit.Passive = load.Passive
	r, cancel := a.waiting(w, r, commit.Wait)
	defer cancel()
	s, err := a.Sessions.Update(record.WithOperation(r.Context(), a.operation), r.PathValue("id"), load, commit, change)
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	a.renewCookie(w, r, s)
	writeSession(w, s)
}

func (a tenantAPI) deleteSession(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	condition, ok := ifMatch(w, r)
	if !ok {
		return
	}
	ctx := record.WithOperation(r.Context(), a.operation)
	var unconfirmed []string
	var err error
	if condition == 0 {
		unconfirmed, err = a.Sessions.Delete(ctx, r.PathValue("id"))
	} else {
		unconfirmed, err = a.Sessions.DeleteIfMatch(ctx, r.PathValue("id"), condition)
	}
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	setUnconfirmed(w, unconfirmed)
	if a.shown.Secret != "" {
		a.setCookie(w, r, nil)
	}
	w.WriteHeader(http.StatusNoContent)
}

// setUnconfirmed sets the Klatch-Unconfirmed header to the nodes that have not acknowledged the change.
func setUnconfirmed(w http.ResponseWriter, nodes []string) {
	if len(nodes) > 0 {
		w.Header().Set("Klatch-Unconfirmed", strings.Join(nodes, ", "))
	}
}

func writeSession(w http.ResponseWriter, s *session.Session) {
	w.Header().Set("ETag", etag(s.Version()))
	writeEncoded(w, http.StatusOK, sessionJSON(s, ""))
}

// knownParameters rejects unknown query parameters, so that a typo is not silently ignored. If it finds one, it writes
// an error response and returns false.
func knownParameters(w http.ResponseWriter, r *http.Request, known ...string) bool {
	for name := range r.URL.Query() {
		if !slices.Contains(known, name) {
			problem.BadRequest("Query parameter %.64q is unknown here. Known: %s.",
				name, strings.Join(known, ", ")).Write(w)
			return false
		}
	}
	return true
}

// loadOptions parses the query parameters and headers of a session read. If they are malformed, it writes an error
// response and returns false.
func (a tenantAPI) loadOptions(
	w http.ResponseWriter, r *http.Request, parameters ...string,
) (opts session.LoadOptions, ok bool) {
	if !knownParameters(w, r, parameters...) {
		return opts, false
	}
	query := r.URL.Query()
	opts.Level, opts.After = a.Consistency, a.shown.Version
	var err error
	if level := query.Get("consistency"); level != "" {
		if opts.Level, err = record.ParseLevel(level); err != nil {
			problem.BadRequest("Query parameter consistency: %v.", err).Write(w)
			return opts, false
		}
	}
	if opts.Passive, ok = flag(query, "passive"); !ok {
		problem.BadRequest("Query parameter passive: use true or false.").Write(w)
		return opts, false
	}
	if after := r.Header.Get("Klatch-After"); after != "" {
		version, err := proto.ParseVersion(after)
		if err != nil {
			// Do not echo the value: it may be a cookie, and clients log errors.
			problem.BadRequest("Header Klatch-After: send a decimal version from an earlier response.").Write(w)
			return opts, false
		}
		opts.After = max(opts.After, version)
	}
	return opts, true
}

// flag parses a boolean query parameter. It is true if present without a value, and false if absent.
func flag(query map[string][]string, name string) (value, ok bool) {
	values, given := query[name]
	if !given {
		return false, true
	}
	if values[0] == "" {
		return true, true
	}
	value, err := strconv.ParseBool(values[0])
	return value, err == nil
}

// matchesNothing is a version that no session can have. ifMatch returns it for an unsatisfiable precondition.
const matchesNothing = proto.MaxVersion

// commitOptions parses a write's preconditions. If they are malformed, it writes an error response and returns false.
func commitOptions(w http.ResponseWriter, r *http.Request) (opts session.CommitOptions, ok bool) {
	switch r.URL.Query().Get("conflict") {
	case "":
	case "merge":
		opts.Conflict = session.Merge
	case "strict":
		opts.Conflict = session.Strict
	default:
		problem.BadRequest("Query parameter conflict: use merge or strict.").Write(w)
		return opts, false
	}
	if opts.IfMatch, ok = ifMatch(w, r); !ok {
		return opts, false
	}
	return opts, leaseConditions(w, r, &opts)
}

// ifMatch returns the version in the If-Match header, or zero if any version is acceptable. If the header is malformed,
// it writes an error response and returns false.
func ifMatch(w http.ResponseWriter, r *http.Request) (version proto.Version, ok bool) {
	fields := r.Header.Values("If-Match")
	condition := strings.TrimSpace(strings.Join(fields, ","))
	tag := strings.TrimPrefix(condition, "W/")
	switch {
	case len(fields) == 0 || condition == "*":
		return 0, true
	case strings.Contains(condition, ",") || len(tag) < 2 || tag[0] != '"' || tag[len(tag)-1] != '"':
		problem.BadRequest(`Header If-Match: send one entity tag in quotes, `+
			`the ETag of the version that you have read, such as "%d".`, proto.VersionAt(time.Now())).Write(w)
		return 0, false
	}
	version, err := proto.ParseVersion(condition[1 : len(condition)-1])
	if err != nil || etag(version) != condition || version == 0 {
		return matchesNothing, true // foreign and weak tags never match (RFC 9110, 13.1.1)
	}
	return version, true
}

func etag(v proto.Version) string { return `"` + v.String() + `"` }

// matchesAny reports whether the If-None-Match fields match version, using weak comparison (RFC 9110, 13.1.2).
func matchesAny(fields []string, version proto.Version) bool {
	for tag := range strings.SplitSeq(strings.Join(fields, ","), ",") {
		tag = strings.TrimSpace(tag)
		if tag == "*" || strings.TrimPrefix(tag, "W/") == etag(version) {
			return true
		}
	}
	return false
}
