package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"klatch/internal/access"
	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/internal/telemetry/redact"
	"klatch/internal/tenant"
	"klatch/proto"
)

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

func (c Call) getTenants() error {
	limit, err := c.Positive("limit", tenant.MaxBatchSize)
	if err != nil {
		return err
	}
	page, more, err := c.Registry.List(c.Context(), c.URL.Query().Get("after"), cmp.Or(limit, tenant.MaxBatchSize))
	if err != nil {
		return problem.OfTenant(err)
	}
	resp := map[string]any{"tenants": bodiesOf(page)}
	if more {
		resp["next"] = page[len(page)-1].Name
	}
	return c.WriteJSON(http.StatusOK, resp)
}

// putTenants creates or replaces several tenants in one request.
func (c Call) putTenants() error {
	var body struct {
		Tenants []draftBody `json:"tenants"`
	}
	if err := c.ReadJSON(&body); err != nil {
		return err
	}
	drafts := make([]tenant.Draft, len(body.Tenants))
	for i, b := range body.Tenants {
		drafts[i] = b.draft()
	}
	changed, err := c.Registry.Put(c.Context(), tenant.Condition{}, drafts...)
	annotateList(c, "tenants", drafts, func(d tenant.Draft) string { return redact.Name(d.Name) })
	if err != nil {
		return problem.OfTenant(err)
	}
	return c.WriteJSON(http.StatusOK, map[string]any{"tenants": bodiesOf(changed)})
}

func (c Call) getTenant() error {
	known, err := c.Registry.Get(c.Context(), c.PathValue("name"))
	if err != nil {
		return problem.OfTenant(err)
	}
	if c.notModified(known.Version) {
		return nil
	}
	return c.WriteJSON(http.StatusOK, bodyOf(known))
}

func (c Call) putTenant() error {
	condition, err := c.Condition()
	if err != nil {
		return err
	}
	var body draftBody
	if err := c.ReadJSON(&body); err != nil {
		return err
	}
	name := c.PathValue("name")
	if body.Name != "" && body.Name != name {
		return problem.BadRequest("The body names the tenant %.80q and the path %.80q. A tenant cannot be renamed.",
			body.Name, name)
	}
	body.Name = name
	draft := body.draft()
	if !c.Caller.Allows(access.Admin, "") {
		if err := c.checkTenantAdmin(draft, &condition); err != nil {
			return err
		}
	}
	changed, err := c.Registry.Put(c.Context(), tenant.Condition(condition), draft)
	if err != nil {
		return problem.OfTenant(err)
	}
	status := http.StatusOK
	if changed[0].Made == changed[0].Version {
		status = http.StatusCreated
	}
	c.SetETag(changed[0].Version)
	return c.WriteJSON(status, bodyOf(changed[0]))
}

// checkTenantAdmin returns an error unless a single tenant's admin may make the change. Such an admin may change only
// session and cookie settings, because hosts, the origin, rules, memory and limits affect other tenants.
//
// It also pins condition to the tenant version that it checked, so a concurrent update makes the change fail.
func (c Call) checkTenantAdmin(draft tenant.Draft, condition *document.Condition) error {
	known, err := c.Registry.Get(c.Context(), draft.Name)
	if err != nil {
		return problem.OfTenant(err)
	}
	condition.Version = cmp.Or(condition.Version, known.Version)
	if !slices.Equal(known.Hosts, draft.Hosts) ||
		!maps.Equal(restrictedSettings(known.Settings), restrictedSettings(draft.Settings)) {
		return c.Authorize(access.Admin, "")
	}
	return nil
}

// restrictedSettings returns the settings that a single tenant's admin may not change.
func restrictedSettings(settings map[string]string) map[string]string {
	given := maps.Clone(settings)
	maps.DeleteFunc(given, func(key, _ string) bool {
		return strings.HasPrefix(key, "session.") || strings.HasPrefix(key, "cookie.")
	})
	return given
}

func (c Call) deleteTenant() error {
	condition, err := c.Condition()
	if err != nil {
		return err
	}
	unconfirmed, err := c.Registry.Remove(c.Context(), c.PathValue("name"), tenant.Condition(condition))
	if err != nil {
		return problem.OfTenant(err)
	}
	c.SetUnconfirmed(unconfirmed)
	return c.NoContent()
}
