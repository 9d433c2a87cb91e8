package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"klatch/internal/record/pager"
	"klatch/internal/server/browse"
	"klatch/internal/telemetry/redact"
)

// findKeys handles the filter form, whose prefix may contain a cookie. It redirects to the list with the prefix masked,
// which keeps the cookie out of the browser's history. If a masked prefix is a key's whole name, it opens that key
// instead, since the list might need a scan to find it.
func (r request) findKeys() {
	f := keyFilter(r.PostForm)
	if tenant, err := r.Tenants.ByName(r.tenant); err == nil && redact.Filter(f.Prefix) != f.Prefix {
		if page, err := r.Browser.Keys(r.ctx, tenant.Values, f, pager.Paging{}); err == nil && len(page.Items) == 1 {
			r.redirect("/keys/detail?" + url.Values{"id": {page.Items[0].ID}, "tenant": {tenant.Name}}.Encode())
			return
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
	r.redirect("/keys?" + query.Encode()) // the list reports any error
}

func keyFilter(form url.Values) browse.KeyFilter {
	return browse.KeyFilter{Prefix: form.Get("prefix"), Type: form.Get("type"), Database: form.Get("database")}
}

func (r request) keys() (any, error) {
	types := []choice{
		{"string", "string"}, {"hash", "hash"}, {"list", "list"}, {"set", "set"}, {"zset", "sorted set"},
	}
	prefix := redact.Filter(r.query.Get("prefix"))
	r.query.Set("prefix", prefix)
	l, err := r.list("Redis keys",
		filter{Name: "prefix", Label: "Name or prefix", Hint: "cart:"},
		filter{Name: "type", Label: "Type", Choices: types},
		filter{Name: "database", Label: "Database", Hint: "any", Short: true})
	if err != nil {
		return nil, err
	}
	l.PostTo = "/keys/find"
	l.Masked = strings.Contains(prefix, redact.Ellipsis)
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return nil, err
	}
	page, err := r.Browser.Keys(r.ctx, tenant.Values, keyFilter(r.query), l.Paging)
	return fill(l, page), err
}

// keyDetails is a Redis key with one page of its elements.
type keyDetails struct {
	browse.KeyContents
	Shown *values
	Next  int // rank of the next page's first element; 0 on the last page
}

func (r request) key() (any, error) {
	from, err := strconv.Atoi(cmp.Or(r.query.Get("from"), "0"))
	if err != nil || from < 0 {
		return nil, badInput{errors.New("from must be the index of an element")}
	}
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return nil, err
	}
	var d keyDetails
	if d.KeyContents, err = r.Browser.Key(r.ctx, tenant.Values, r.query.Get("id"), 0, 0); err != nil {
		return nil, err
	}
	d.Shown, err = r.reveal("Value", zap.String("key", d.Label()), func() ([]value, error) {
		part, err := r.Browser.Key(r.ctx, tenant.Values, d.ID, from, pager.DefaultLimit)
		if from < part.Length-len(part.Values) {
			d.Next = from + len(part.Values)
		}
		return revealed(part.Values), err
	})
	return d, err
}

func revealed(parts []browse.Value) (all []value) {
	for _, v := range parts {
		all = append(all, newValue(v.Name, v.Data()))
	}
	return all
}

func (r request) deleteKey() (plan, error) {
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return plan{}, err
	}
	key, err := r.Browser.Key(r.ctx, tenant.Values, r.query.Get("id"), 0, 0)
	return plan{
		Title: fmt.Sprintf("Delete the key %s?", key.Name),
		Text: fmt.Sprintf("This %s in database %d of the tenant %s will be deleted on all nodes. It cannot be undone.",
			key.Type, key.Database, tenant.Name),
		Do:      "Delete",
		subject: key.Label(),
		run:     func() (string, error) { return "", r.Browser.DeleteKey(r.ctx, tenant.Values, key.ID) },
	}, err
}
