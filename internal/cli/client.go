package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/config"
)

// Client calls the admin API of one node.
type Client struct {
	Base      string // URL of the admin API
	tokenFile string
	Tenant    string // empty for the default tenant
	TLS       TLSFiles
	HTTP      *http.Client
	Printer

	application string // empty for all applications
	mayNeedTLS  bool   // Base is remote, and its scheme is http only by default
}

// Command adds the flags common to all commands that call a node, and makes cmd set up c and call run.
func (c *Client) Command(cmd *cobra.Command, run Action) *cobra.Command {
	cmd.Flags().StringVar(&c.Base, "admin", "127.0.0.1:7071",
		"`URL` of the node's admin API; the scheme defaults to http, or to https with a CA")
	cmd.Flags().StringVar(&c.tokenFile, "token-file", "", "`file` with the token to send (default: $"+TokenFileEnv+")")
	c.TLS.AddFlags(cmd.Flags())
	return c.Printer.Command(cmd, func(ctx context.Context, args []string) (err error) {
		if err := refuseEmptyFlag(cmd.Flags(), "tenant"); err != nil { // or the command would act on the default one
			return err
		}
		if err := c.useRun(cmd.Flags().Changed("admin")); err != nil {
			return err
		}
		if !strings.Contains(c.Base, "://") {
			c.mayNeedTLS = c.TLS.scheme() == "http" && config.IsRemote(c.Base)
			c.Base = c.TLS.scheme() + "://" + c.Base
		}
		if u, err := url.Parse(c.Base); err != nil || u.Host == "" {
			return Usagef("--admin %q is not a URL, such as http://127.0.0.1:7071", c.Base)
		}
		c.Base = strings.TrimSuffix(c.Base, "/")
		if c.HTTP, err = c.TLS.client(); err != nil {
			return err
		}
		defer c.HTTP.CloseIdleConnections()
		return run(ctx, args)
	})
}

// TenantCommand is like Command, and adds the --tenant flag.
func (c *Client) TenantCommand(cmd *cobra.Command, run Action) *cobra.Command {
	cmd.Flags().StringVar(&c.Tenant, "tenant", "", "`name` of the tenant (default: the default tenant)")
	return c.Command(cmd, run)
}

// SessionCommand is like TenantCommand, and adds the --application flag.
func (c *Client) SessionCommand(cmd *cobra.Command, run Action) *cobra.Command {
	cmd.Flags().StringVar(&c.application, "application", "",
		"`name` of the application whose sessions and users to act on (default: all)")
	return c.TenantCommand(cmd, func(ctx context.Context, args []string) error {
		if c.application == "" && cmd.Flags().Changed("application") {
			return Usagef("--application is empty; give a name, or leave it out to act on all applications")
		}
		return run(ctx, args)
	})
}

// maxResponse caps the size of a response that is read into memory.
const maxResponse = 64 << 20

// Call sends a request, decodes the response body into result unless that is nil, and returns the body. Headers have
// the form "Name: value". An RFC 9457 problem document is converted to an error with its title and detail. body is sent
// as JSON.
func (c *Client) Call(
	ctx context.Context, method, path string, body, result any, headers ...string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	response, err := c.Open(ctx, method, path, body, headers...)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	text, err := io.ReadAll(io.LimitReader(response, maxResponse))
	if err == nil && result != nil {
		err = c.Decode(text, result)
	}
	return text, err
}

// Get is Call for a GET request.
func (c *Client) Get(ctx context.Context, path string, result any) ([]byte, error) {
	return c.Call(ctx, http.MethodGet, path, nil, result)
}

// Open is like Call but streams the response, with no timeout. The caller must close the body.
func (c *Client) Open(
	ctx context.Context, method, path string, body any, headers ...string,
) (io.ReadCloser, error) {
	var payload io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		payload = bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, c.Base+path, payload)
	if err != nil {
		return nil, err
	}
	token, err := ReadToken(c.tokenFile)
	if err != nil {
		return nil, err
	}
	if token != "" {
		if err := c.checkPlain(ctx); err != nil {
			return nil, err
		}
		request.Header.Set("Authorization", "Bearer "+token)
	}
	request.Header.Set("Klatch-Client", "klatch")
	if c.Tenant != "" {
		request.Header.Set("Klatch-Tenant", c.Tenant)
	}
	if c.application != "" {
		request.Header.Set("Klatch-Application", url.PathEscape(c.application))
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		request.Header.Set(name, value)
	}
	response, err := c.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode < 300 {
		return response.Body, nil
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	if err != nil {
		return nil, err
	}
	switch {
	case response.StatusCode == http.StatusUnauthorized && token == "" && c.TLS.cert == "":
		return nil, fmt.Errorf("the node at %s requires a token: set --token-file or %s; "+
			"create one with klatch token new", c.Base, TokenFileEnv)
	case response.StatusCode == http.StatusUnauthorized && token != "":
		return nil, fmt.Errorf("the node at %s rejected the token: use another with --token-file or %s, "+
			"or add its line to the node's token file", c.Base, TokenFileEnv)
	}
	var document apiError
	if json.Unmarshal(text, &document) != nil || document.Title == "" {
		return nil, c.NotNode(response.Status, text)
	}
	if IsProblem(document, "not-found") { // also returned by the application API
		return nil, fmt.Errorf("the node at %s has no %s: is that its --admin address? If so, it may need an upgrade",
			c.Base, path)
	}
	return nil, document
}

// checkPlain returns an error if the node speaks TLS, and the client does not. Without this check, an operator who has
// forgotten --ca-file would learn so only after the token had crossed the network in the clear.
func (c *Client) checkPlain(ctx context.Context) error {
	if !c.mayNeedTLS {
		return nil
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+"/healthz", nil)
	if err != nil {
		return err
	}
	response, err := c.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	if strings.Contains(string(text), plainToTLS) {
		return c.NotNode(response.Status, text)
	}
	return err
}

// Do sends a request to the node, and explains why it got no response.
func (c *Client) Do(request *http.Request) (*http.Response, error) {
	response, err := c.HTTP.Do(request)
	if err == nil {
		return response, nil
	}
	hint := c.ProxyHint()
	if errors.Is(err, syscall.ECONNREFUSED) && hint == "" { // otherwise the proxy has refused
		return nil, NoNodeError{URL: c.Base}
	}
	return nil, fmt.Errorf("%w%s", c.TLS.Explain(c.Base, err), hint)
}

// ProxyHint returns a suffix for an error that names the proxy through which the client calls the node, or "" if there
// is none. Like curl and kubectl, commands honor HTTP_PROXY and HTTPS_PROXY, which may be the only way to a node.
func (c *Client) ProxyHint() string {
	node, err := url.Parse(c.Base)
	if err != nil {
		return ""
	}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: node})
	if err != nil || proxy == nil {
		return ""
	}
	return fmt.Sprintf(" (through the proxy %s; to connect directly, add %s to NO_PROXY)", proxy.Host, node.Hostname())
}

// apiError is a problem document from a node.
type apiError struct{ Type, Title, Detail string }

func (e apiError) Error() string { return e.Title + ": " + e.Detail }

// IsProblem reports whether err is a problem document with the given name.
func IsProblem(err error, name string) bool {
	document, _ := errors.AsType[apiError](err)
	return document.Type == "urn:klatch:error:"+name
}

// NotNode returns the error for a response that did not come from a node's admin API.
func (c *Client) NotNode(status string, text []byte) error {
	if strings.Contains(string(text), plainToTLS) {
		return fmt.Errorf("the node at %s speaks TLS: use https:// in --admin, or name its CA with --ca-file or %s",
			c.Base, caEnv)
	}
	return fmt.Errorf("%s returned %s%s; is it the admin address of a node?", c.Base, status, c.ProxyHint())
}

// Decode unmarshals a JSON response into v.
func (c *Client) Decode(text []byte, v any) error {
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("unexpected response from %s: %w", c.Base, err)
	}
	return nil
}

// NoNodeError reports that the connection to a node was refused.
type NoNodeError struct{ URL string }

func (e NoNodeError) Error() string {
	return fmt.Sprintf("no node is listening at %s: start one with klatch serve, or specify another with --admin",
		e.URL)
}
