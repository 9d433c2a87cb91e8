package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/net/http/httpguts"

	"klatch/internal/access"
	"klatch/internal/api"
	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/http/inbound"
	"klatch/internal/http/problem"
	"klatch/internal/listener/authority"
	"klatch/internal/node"
	"klatch/module/proxy/internal/caching"
)

// visitorAddress is the client address of an explained request. It is reserved for documentation (RFC 5737), so that
// neither the proxy nor the origin trusts it.
const visitorAddress = "192.0.2.1:0"

// question is the body of POST /v1/explain.
type question struct {
	URL     string   `json:"url"`
	Headers []string `json:"headers,omitzero"` // each of the form "Name: value"
}

// request returns the GET that q describes, as the proxy's listener would deliver it.
func (q question) request(ctx context.Context) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, q.URL, nil)
	if err == nil {
		r.Host, err = authority.Parse(r.Host)
	}
	if err != nil || r.Host == "" || r.URL.Scheme != "http" && r.URL.Scheme != "https" {
		return nil, problem.BadRequest("Give the whole URL that visitors use, such as https://shop.example/tea.")
	}
	r.RemoteAddr = visitorAddress
	if r.URL.Path == "" {
		r.URL.Path = "/"
	}
	if r.URL.Scheme == "https" {
		r.TLS = &tls.ConnectionState{}
	}
	for i, line := range q.Headers {
		name, value, found := strings.Cut(line, ":")
		if !found || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, problem.BadRequest("Write header %d as Name: value.", i+1)
		}
		if strings.EqualFold(name, "Host") || inbound.IsKlatchHeader(name) {
			return nil, problem.BadRequest("Leave out header %d. The URL gives the host, "+
				"and visitors cannot send Klatch-* headers.", i+1)
		}
		r.Header.Add(name, strings.TrimSpace(value))
	}
	return r, nil
}

// Routes implements module.Router.
func (s *service) Routes() api.Routes {
	return api.Routes{"POST /v1/explain": api.OfTenantJSON(access.Write, s.explain)} // the scope of a purge
}

// explain says how this node would handle a request for one of t's pages.
func (s *service) explain(ctx context.Context, t *node.Tenant, q question) (*caching.Explanation, error) {
	if s.proxy == nil {
		return nil, problem.BadRequest("This node has no proxy. Ask one that runs with --proxy.")
	}
	r, err := q.request(ctx)
	if err != nil {
		return nil, err
	}
	// Tenants may share an origin, which would then describe another tenant's page.
	if owner, err := s.host.Tenants.ByHost(r.Host); err != nil || owner.Space != t.Space {
		return nil, problem.BadRequest("%.100q is not a host of the tenant %s. "+
			"Select its tenant with --tenant or Klatch-Tenant.", r.Host, t.Name)
	}
	return new(s.proxy.Explain(r, s.siteOf(t))), nil
}

// Commands implements cli.Commander.
func (*service) Commands(config.Schema) []*cobra.Command {
	var client cli.Client
	var q question
	cmd := &cobra.Command{
		Use:   "explain URL",
		Short: "Show why the proxy does not cache a page",
		Long: `Show whether the proxy serves a page from its cache, why not, and which rules apply. The node may request
the page from the origin, but does not store it. Whoever may purge the page may ask.`,
		Example: `  klatch explain https://shop.example/tea
  klatch explain --tenant shop --header 'Cookie: cart=1' https://shop.example/tea`,
	}
	cmd.Flags().StringArrayVarP(&q.Headers, "header", "H", nil, "a request `header`, such as 'Cookie: cart=1'")
	return []*cobra.Command{client.TenantCommand(cmd, func(ctx context.Context, args []string) error {
		if len(args) != 1 {
			return cli.Usagef("give one URL (see klatch explain --help)")
		}
		q.URL = args[0]
		var explanation caching.Explanation
		text, err := client.Call(ctx, http.MethodPost, "/v1/explain", q, &explanation)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) { printExplanation(w, explanation) })
	})}
}

func printExplanation(w io.Writer, e caching.Explanation) {
	fmt.Fprintln(w, "result:", e.Result)
	if e.Reason != "" {
		fmt.Fprintln(w, "reason:", cmp.Or(e.Rule, e.Reason))
	}
	if e.Status != 0 {
		fmt.Fprintln(w, "status:", e.Status)
	}
	if e.Rules != nil {
		fmt.Fprintln(w, "rules: ", strings.Join(e.Rules, ", "))
	}
}
