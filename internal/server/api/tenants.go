package api

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"klatch/internal/server/access"
	"klatch/internal/tenant"
	"klatch/internal/web/problem"
	"klatch/proto"
)

// Registry reads and updates tenants.
type Registry interface {
	Get(ctx context.Context, name string) (*proto.Tenant, error)
	List(ctx context.Context, after string, most int) (page []*proto.Tenant, more bool, err error)
	Put(ctx context.Context, condition tenant.Condition, drafts ...tenant.Draft) ([]*proto.Tenant, error)
	Remove(ctx context.Context, name string, condition tenant.Condition) (unconfirmed []string, err error)
}

// draftBody is the request body that creates or replaces a tenant.
type draftBody struct {
	Name     string                 `json:"name,omitempty"`
	Hosts    []string               `json:"hosts"`
	Settings map[string]settingText `json:"settings"`
}

func (b draftBody) draft() tenant.Draft {
	settings := make(map[string]string, len(b.Settings))
	for key, text := range b.Settings {
		settings[key] = string(text)
	}
	return tenant.Draft{Name: b.Name, Hosts: b.Hosts, Settings: settings}
}

// settingText is a setting's value as a string. JSON numbers and booleans are accepted too.
type settingText string

// UnmarshalJSON implements json.Unmarshaler.
func (t *settingText) UnmarshalJSON(text []byte) error {
	var value any
	if err := json.Unmarshal(text, &value); err != nil {
		return err
	}
	switch known := value.(type) {
	case string:
		*t = settingText(known)
	case float64, bool:
		*t = settingText(text)
	default:
		return fmt.Errorf("setting %.40s: use a text, a number, true or false", text)
	}
	return nil
}

// tenantBody is the JSON representation of a tenant.
type tenantBody struct {
	Name     string            `json:"name"`
	Version  string            `json:"version"`
	Hosts    []string          `json:"hosts"`
	Settings map[string]string `json:"settings"`
}

func bodyOf(t *proto.Tenant) tenantBody {
	return tenantBody{t.Name, t.Version.String(), t.Hosts, t.Settings}
}

func bodiesOf(all []*proto.Tenant) []tenantBody {
	bodies := make([]tenantBody, len(all))
	for i, t := range all {
		bodies[i] = bodyOf(t)
	}
	return bodies
}

func (a *API) getTenants(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r, "after", "limit") {
		return
	}
	query, limit := r.URL.Query(), tenant.MaxBatchSize
	if text := query.Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > tenant.MaxBatchSize {
			problem.BadRequest("Query parameter limit: use 1 to %d.", tenant.MaxBatchSize).Write(w)
			return
		}
	}
	page, more, err := a.Registry.List(r.Context(), query.Get("after"), limit)
	if err != nil {
		problem.OfTenant(err).Write(w)
		return
	}
	resp := map[string]any{"tenants": bodiesOf(page)}
	if more {
		resp["next"] = page[len(page)-1].Name
	}
	a.writeJSON(w, http.StatusOK, resp)
}

// putTenants creates or replaces several tenants in one request.
func (a *API) putTenants(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Tenants []draftBody `json:"tenants"`
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	drafts := make([]tenant.Draft, len(body.Tenants))
	for i, b := range body.Tenants {
		drafts[i] = b.draft()
	}
	changed, err := a.Registry.Put(r.Context(), tenant.Condition{}, drafts...)
	if err != nil {
		problem.OfTenant(err).Write(w)
		return
	}
	a.writeJSON(w, http.StatusOK, map[string]any{"tenants": bodiesOf(changed)})
}

func (a call) getTenant(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	known, err := a.Registry.Get(r.Context(), r.PathValue("name"))
	if err != nil {
		problem.OfTenant(err).Write(w)
		return
	}
	w.Header().Set("ETag", etag(known.Version))
	if matchesAny(r.Header.Values("If-None-Match"), known.Version) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	a.writeJSON(w, http.StatusOK, bodyOf(known))
}

func (a call) putTenant(w http.ResponseWriter, r *http.Request) {
	var body draftBody
	condition, ok := tenantCondition(w, r)
	if !ok || !a.readJSON(w, r, &body) {
		return
	}
	name := r.PathValue("name")
	if body.Name != "" && body.Name != name {
		problem.BadRequest("The body names the tenant %.80q and the path %.80q. A tenant cannot be renamed.",
			body.Name, name).Write(w)
		return
	}
	body.Name = name
	draft := body.draft()
	if !a.caller.Allows(access.Admin, "") && !a.checkTenantAdmin(w, r, draft, &condition) {
		return
	}
	changed, err := a.Registry.Put(r.Context(), condition, draft)
	if err != nil {
		problem.OfTenant(err).Write(w)
		return
	}
	status := http.StatusOK
	if changed[0].Made == changed[0].Version {
		status = http.StatusCreated
	}
	w.Header().Set("ETag", etag(changed[0].Version))
	a.writeJSON(w, status, bodyOf(changed[0]))
}

// checkTenantAdmin reports whether a single tenant's admin may make the change, and writes an error response if not.
// Such an admin may change only session and cookie settings, because hosts, the origin, memory and limits affect other
// tenants.
//
// It also pins condition to the tenant version that it checked, so a concurrent update makes the change fail.
func (a call) checkTenantAdmin(
	w http.ResponseWriter, r *http.Request, draft tenant.Draft, condition *tenant.Condition,
) bool {
	known, err := a.Registry.Get(r.Context(), draft.Name)
	if err != nil {
		problem.OfTenant(err).Write(w)
		return false
	}
	if !slices.Equal(known.Hosts, draft.Hosts) ||
		!maps.Equal(restrictedSettings(known.Settings), restrictedSettings(draft.Settings)) {
		a.forbid(w, r, "")
		return false
	}
	if condition.Version == 0 {
		condition.Version = known.Version
	}
	return true
}

// restrictedSettings returns the settings that a single tenant's admin may not change.
func restrictedSettings(settings map[string]string) map[string]string {
	given := maps.Clone(settings)
	maps.DeleteFunc(given, func(key, _ string) bool {
		return strings.HasPrefix(key, "session.") || strings.HasPrefix(key, "cookie.")
	})
	return given
}

func (a *API) deleteTenant(w http.ResponseWriter, r *http.Request) {
	condition, ok := tenantCondition(w, r)
	if !ok {
		return
	}
	unconfirmed, err := a.Registry.Remove(r.Context(), r.PathValue("name"), condition)
	if err != nil {
		problem.OfTenant(err).Write(w)
		return
	}
	setUnconfirmed(w, unconfirmed)
	w.WriteHeader(http.StatusNoContent)
}

// tenantCondition parses the If-Match and If-None-Match headers. If they are malformed, it writes an error response and
// returns false.
func tenantCondition(w http.ResponseWriter, r *http.Request) (tenant.Condition, bool) {
	if !knownParameters(w, r) {
		return tenant.Condition{}, false
	}
	condition, ok := documentCondition(w, r)
	return tenant.Condition(condition), ok
}
