package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/http/problem"
	"klatch/internal/sessiondb/logoutall"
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

func (c Call) getTenants() error {
	limit, err := c.positive("limit", tenant.MaxBatchSize)
	if err != nil {
		return err
	}
	after := c.query.Get("after")
	page, err := c.api.Service.ListTenants(c.Context(), after, cmp.Or(limit, tenant.MaxBatchSize))
	if err != nil {
		return problem.OfTenant(err)
	}
	return writePage(c, "tenants", page)
}

// putTenants creates or replaces several tenants in one request.
func (c Call) putTenants() error {
	var body struct {
		Tenants []draftBody `json:"tenants"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	drafts := make([]tenant.Draft, len(body.Tenants))
	for i, b := range body.Tenants {
		drafts[i] = b.draft()
	}
	changed, err := c.api.Service.Registry.Put(c.Context(), tenant.Condition{}, drafts...)
	annotateList(c, "tenants", drafts, func(d tenant.Draft) string { return redact.Name(d.Name) })
	if err != nil {
		return problem.OfTenant(err)
	}
	all := make([]admin.Tenant, len(changed))
	for i, t := range changed {
		all[i] = admin.DescribeTenant(t)
	}
	return c.writeJSON(http.StatusOK, map[string]any{"tenants": all})
}

func (c Call) getTenant() error {
	name := c.Request.PathValue("name")
	if name == proto.DefaultTenant {
		return c.writeJSON(http.StatusOK, c.api.Service.DefaultTenant())
	}
	known, err := c.api.Service.Registry.Get(c.Context(), name)
	if err != nil {
		return problem.OfTenant(err)
	}
	if c.notModified(known.Version) {
		return nil
	}
	return c.writeJSON(http.StatusOK, admin.DescribeTenant(known))
}

func (c Call) putTenant() error {
	condition, err := c.precondition()
	if err != nil {
		return err
	}
	var body draftBody
	if err := c.readJSON(&body); err != nil {
		return err
	}
	name := c.Request.PathValue("name")
	if body.Name != "" && body.Name != name {
		return problem.BadRequest("The body names the tenant %.80q and the path %.80q. A tenant cannot be renamed.",
			body.Name, name)
	}
	body.Name = name
	changed, err := c.api.Service.PutTenant(c.Context(), c.Caller, body.draft(), tenant.Condition(condition))
	if errors.Is(err, admin.ErrRestricted) {
		return c.authorize(access.Admin, wholeNode, "")
	}
	if err != nil {
		return problem.OfTenant(err)
	}
	status := http.StatusOK
	if changed.Made == changed.Version {
		status = http.StatusCreated
	}
	c.setETag(changed.Version)
	return c.writeJSON(status, admin.DescribeTenant(changed))
}

func (c Call) deleteTenant() error {
	condition, err := c.precondition()
	if err != nil {
		return err
	}
	name := c.Request.PathValue("name")
	unconfirmed, err := c.api.Service.Registry.Remove(c.Context(), name, tenant.Condition(condition))
	if err != nil {
		return problem.OfTenant(err)
	}
	c.setUnconfirmed(unconfirmed)
	return c.noContent()
}

// logoutTenant ends all sessions of a tenant. The path names even the default tenant, so that neither an empty session
// ID nor a missing header can do that by accident.
func (c Call) logoutTenant() error {
	if c.Request.Header[applicationHeader] != nil {
		return problem.BadRequest("This ends the sessions of all of the tenant's applications. Send it without %s.",
			applicationHeader)
	}
	service := c.api.Service
	t, err := service.Tenants.ByName(c.Request.PathValue("name"))
	if err != nil {
		return problem.OfTenant(err)
	}
	unconfirmed, err := logoutall.Of(t.Sessions.Scope).LogoutAll(c.Context())
	if err != nil {
		return err
	}
	result := admin.LoggedOut{Receipt: service.Receipt(unconfirmed), Note: admin.RedisSessionsRemain}
	return c.writeJSON(http.StatusOK, result)
}
