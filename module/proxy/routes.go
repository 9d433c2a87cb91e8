package proxy

import (
	"bytes"
	"encoding/json"
	"net/http"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin/agent"
	"klatch/internal/api"
	"klatch/internal/http/problem"
	"klatch/internal/tenant"
	"klatch/module/proxy/internal/inspect"
	"klatch/module/proxy/internal/rules"
)

// Routes implements module.Router.
func (s *service) Routes() api.Routes {
	return api.Routes{
		"GET /v1/tenants/{name}/rules":    api.OfNamedTenant(access.Read, s.getRules),
		"PUT /v1/tenants/{name}/rules":    api.OfNode(access.Admin, s.putRules),
		"DELETE /v1/tenants/{name}/rules": api.OfNode(access.Admin, s.deleteRules),
	}
}

// rulesBody describes the rules in force on this node, and compares them with those on all nodes.
type rulesBody struct {
	Tenant string `json:"tenant"`
	inspect.Rules
	List        json.RawMessage          `json:"rules"`
	Nodes       map[string]inspect.Rules `json:"nodes"`
	Unconfirmed []string                 `json:"unconfirmed"` // nodes that did not reply
}

// getRules responds with the rules in force. Every node rereads the tenants before it replies.
func (s *service) getRules(c api.Call) error {
	name := c.PathValue("name")
	nodes := agent.SurveyAll(c.Context(), c.Cluster, inspect.RulesMethod, agent.Subject{Tenant: name})
	found, err := c.Tenants.ByName(name)
	if err != nil {
		return problem.OfTenant(err)
	}
	site := s.sites.Of(found)
	body := rulesBody{
		Tenant: name, Rules: site.summary, List: json.RawMessage(site.Rules.String()),
		Nodes: map[string]inspect.Rules{}, Unconfirmed: append([]string{}, nodes.Missing...),
	}
	for _, reply := range nodes.Replies {
		body.Nodes[reply.Member] = reply.Value
	}
	if site.version != 0 {
		c.SetETag(site.version)
	}
	return c.WriteJSON(http.StatusOK, body)
}

// putRules replaces a tenant's rules. Like the setting origin, it requires the admin scope on all tenants: a rule can
// send requests to any address, and can add headers that a shared origin trusts.
func (s *service) putRules(c api.Call) error {
	if c.ContentLength > rules.MaxBytes {
		return problem.TooLarge("The rules are over %d bytes. No changes were made.", rules.MaxBytes)
	}
	text, err := c.ReadBody(rules.MaxBytes)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return problem.BadRequest("The body is empty. Send a list of rules as YAML or JSON, or [] for no rules.")
	}
	list, err := rules.Parse(text)
	if err != nil {
		return problem.BadRequest("The rules are invalid: %v. No changes were made.", err)
	}
	return s.storeRules(c, list.String())
}

// deleteRules removes the stored rules, which puts those of each node's configuration file back in force.
func (s *service) deleteRules(c api.Call) error { return s.storeRules(c, "") }

func (s *service) storeRules(c api.Call, text string) error {
	condition, err := c.Condition()
	if err != nil {
		return err
	}
	err = c.Registry.Set(c.Context(), c.PathValue("name"), tenant.Condition(condition), rulesKey, text)
	c.Annotate(zap.String("digest", inspect.Digest(text)))
	if err != nil {
		return problem.OfTenant(err)
	}
	return s.getRules(c)
}
