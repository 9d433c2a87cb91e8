package redis

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/record/pager"
	"klatch/internal/telemetry/redact"
	"klatch/module/redis/internal/browse"
)

//go:embed pages
var templates embed.FS

// Pages implements module.PageProvider.
func (p *port) Pages() page.Set {
	return page.Set{
		Templates: templates,
		Pages: []page.Page{
			page.Search("/keys", "Redis keys", p.keysPage, p.findKeys),
			page.Detail("/keys/detail", "Redis key", p.keyPage),
		},
		Actions: []page.Action{{Path: "/keys/delete", Need: admin.ManageData, Prepare: p.planDelete}},
	}
}

// findKeys handles the filter form, whose prefix may contain a cookie. It redirects to the list with the prefix masked,
// which keeps the cookie out of the browser's history. If a masked prefix is a key's whole name, it opens that key
// instead, since the list might need a scan to find it.
func (p *port) findKeys(r page.Request) (any, error) {
	f := keyFilter(r.PostForm)
	if tenant, err := r.Tenant(); err == nil && redact.Filter(f.Prefix) != f.Prefix {
		found, err := p.browser.Keys(r.Context(), p.keysOf(tenant), f, pager.Paging{})
		if err == nil && len(found.Items) == 1 {
			query := url.Values{"id": {found.Items[0].ID}, "tenant": {tenant.Name}}
			return page.Redirect("/keys/detail?" + query.Encode()), nil
		}
	}
	query := url.Values{}
	for name := range r.PostForm {
		if text := r.PostForm.Get(name); name == "prefix" && text != "" {
			query.Set(name, redact.Filter(text))
		} else if text != "" {
			query.Set(name, text)
		}
	}
	return page.Redirect("/keys?" + query.Encode()), nil // the list reports any error
}

func keyFilter(form url.Values) browse.KeyFilter {
	return browse.KeyFilter{Prefix: form.Get("prefix"), Type: form.Get("type"), Database: form.Get("database")}
}

func (p *port) keysPage(r page.Request) (any, error) {
	types := []page.Choice{
		{Value: "string", Label: "string"},
		{Value: "hash", Label: "hash"},
		{Value: "list", Label: "list"},
		{Value: "set", Label: "set"},
		{Value: "zset", Label: "sorted set"},
	}
	prefix := redact.Filter(r.Query.Get("prefix"))
	r.Query.Set("prefix", prefix)
	l, err := r.List("Redis keys",
		page.Filter{Name: "prefix", Label: "Name or prefix", Hint: "cart:"},
		page.Filter{Name: "type", Label: "Type", Choices: types},
		page.Filter{Name: "database", Label: "Database", Hint: "any", Short: true})
	if err != nil {
		return nil, err
	}
	l.PostTo = "/keys/find"
	l.Masked = strings.Contains(prefix, redact.Ellipsis)
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	found, err := p.browser.Keys(r.Context(), p.keysOf(tenant), keyFilter(r.Query), l.Paging)
	if errors.Is(err, browse.ErrInvalidFilter) {
		return nil, page.BadInput(err)
	}
	return page.Fill(l, found), err
}

// keyDetails is a Redis key with one page of its elements.
type keyDetails struct {
	browse.KeyContents
	Shown *page.Values
	Next  int // rank of the next page's first element; 0 on the last page
}

func (p *port) keyPage(r page.Request) (any, error) {
	from, err := strconv.Atoi(cmp.Or(r.Query.Get("from"), "0"))
	if err != nil || from < 0 {
		return nil, page.BadInput(errors.New("from must be the index of an element"))
	}
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	var d keyDetails
	if d.KeyContents, err = p.browser.Key(r.Context(), p.keysOf(tenant), r.Query.Get("id"), 0, 0); err != nil {
		return nil, err
	}
	d.Shown, err = r.Reveal("Value", zap.String("key", d.Label()), func() ([]page.Value, error) {
		part, err := p.browser.Key(r.Context(), p.keysOf(tenant), d.ID, from, pager.DefaultLimit)
		if from < part.Length-len(part.Values) {
			d.Next = from + len(part.Values)
		}
		return revealed(part.Values), err
	})
	return d, err
}

func revealed(parts []browse.Value) (all []page.Value) {
	for _, v := range parts {
		all = append(all, page.NewValue(v.Name, v.Data()))
	}
	return all
}

func (p *port) planDelete(r page.Request) (page.Plan, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return page.Plan{}, err
	}
	key, err := p.browser.Key(r.Context(), p.keysOf(tenant), r.Query.Get("id"), 0, 0)
	return page.Plan{
		Title: fmt.Sprintf("Delete the key %s?", key.Name),
		Text: fmt.Sprintf("This %s in database %d of the tenant %s will be deleted on all nodes. It cannot be undone.",
			key.Type, key.Database, tenant.Name),
		Do:      "Delete",
		Subject: key.Label(),
		Run:     func() (string, error) { return "", p.browser.DeleteKey(r.Context(), p.keysOf(tenant), key.ID) },
	}, err
}
