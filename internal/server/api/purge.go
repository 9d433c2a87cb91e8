package api

import (
	"go.uber.org/zap"

	"klatch/internal/cache/purge"
	"klatch/internal/sys/redact"
	"klatch/internal/web/problem"
)

// purge invalidates cached pages on all nodes and then notifies the subscribers of the URLs and the user.
func (c call) purge() error {
	var body struct {
		purge.Selector
		User string `json:"principal"` // this user's subscribers are notified too
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	annotateList(c, "urls", body.URLs, redact.URL)
	annotateList(c, "tags", body.Tags, redact.Name)
	annotateList(c, "groups", body.Groups, redact.Name)
	c.annotate(nameField("prefix", redact.URL(body.Prefix)), zap.Bool("all", body.All))
	body.URLs = c.Upstream.Rules.WithCanonical("", body.URLs)
	scopes, err := body.Scopes()
	if err != nil {
		return problem.BadRequest("%v.", err)
	}
	return c.purgeScopes(scopes, body.Paths(), body.User)
}
