package main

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

	"klatch/internal/demo"
)

// nodeClient calls the admin API of one node.
type nodeClient struct {
	base       string
	tokenFile  string
	tenantName string // empty for the default tenant
	tls        tlsFiles
	http       *http.Client
	demo       demo.Client // used to suggest a running demo if the connection is refused
	printer
}

// command adds the flags common to all commands that call a node, and makes cmd set up c and call run.
func (c *nodeClient) command(cmd *cobra.Command, run action) *cobra.Command {
	cmd.Flags().StringVar(&c.base, "admin", "http://127.0.0.1:7071", "`URL` of the node's admin API")
	cmd.Flags().StringVar(&c.tokenFile, "token-file", "", "`file` with the token to send (default: $"+tokenFileEnv+")")
	c.tls.addFlags(cmd.Flags())
	return c.printer.command(cmd, func(ctx context.Context, args []string) (err error) {
		if !strings.Contains(c.base, "://") {
			c.base = "http://" + c.base
		}
		if u, err := url.Parse(c.base); err != nil || u.Host == "" {
			return usagef("--admin %q is not a URL, such as http://127.0.0.1:7071", c.base)
		}
		c.base = strings.TrimSuffix(c.base, "/")
		if c.http, err = c.tls.client(); err != nil {
			return err
		}
		defer c.http.CloseIdleConnections()
		return run(ctx, args)
	})
}

// tenantCommand is like command, and adds the --tenant flag.
func (c *nodeClient) tenantCommand(cmd *cobra.Command, run action) *cobra.Command {
	cmd.Flags().StringVar(&c.tenantName, "tenant", "", "`name` of the tenant (default: the default tenant)")
	return c.command(cmd, run)
}

// maxResponse caps the size of a response that is read into memory.
const maxResponse = 64 << 20

// call sends a request, decodes the response body into result unless that is nil, and returns the body. Headers have
// the form "Name: value". An RFC 9457 problem document is converted to an error with its title and detail. body is sent
// as JSON, unless it is a []byte.
func (c *nodeClient) call(
	ctx context.Context, method, path string, body, result any, headers ...string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	response, err := c.open(ctx, method, path, body, headers...)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	text, err := io.ReadAll(io.LimitReader(response, maxResponse))
	if err == nil && result != nil {
		err = c.decode(text, result)
	}
	return text, err
}

// get is call for a GET request.
func (c *nodeClient) get(ctx context.Context, path string, result any) ([]byte, error) {
	return c.call(ctx, http.MethodGet, path, nil, result)
}

// changeCluster posts a membership operation and, if it succeeds, prints message.
func (c *nodeClient) changeCluster(ctx context.Context, operation string, body any, message string) error {
	text, err := c.call(ctx, http.MethodPost, "/v1/cluster/"+operation, body, nil)
	if err != nil {
		return err
	}
	return c.printf(text, "%s\n", message)
}

// open is like call but streams the response, with no timeout. The caller must close the body.
func (c *nodeClient) open(
	ctx context.Context, method, path string, body any, headers ...string,
) (io.ReadCloser, error) {
	var payload io.Reader
	if text, raw := body.([]byte); raw {
		payload = bytes.NewReader(text)
	} else if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		payload = bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, c.base+path, payload)
	if err != nil {
		return nil, err
	}
	token, err := readToken(c.tokenFile)
	if err != nil {
		return nil, err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	if c.tenantName != "" {
		request.Header.Set("Klatch-Tenant", c.tenantName)
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		request.Header.Set(name, value)
	}
	response, err := c.http.Do(request)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, c.refused(ctx)
	}
	if err != nil {
		return nil, c.tls.explain(c.base, err)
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
	case response.StatusCode == http.StatusUnauthorized && token == "" && c.tls.cert == "":
		return nil, fmt.Errorf("the node at %s requires a token: set --token-file or %s; "+
			"create one with klatch token new", c.base, tokenFileEnv)
	case response.StatusCode == http.StatusUnauthorized && token != "":
		return nil, fmt.Errorf("the node at %s rejected the token: use another with --token-file or %s, "+
			"or add its line to the node's token file", c.base, tokenFileEnv)
	}
	var document apiError
	if json.Unmarshal(text, &document) != nil || document.Title == "" {
		return nil, c.notNode(response.Status, text)
	}
	if isProblem(document, "not-found") { // also returned by the application API
		return nil, fmt.Errorf("the node at %s has no %s: is that its --admin address?", c.base, path)
	}
	return nil, document
}

// apiError is a problem document from a node.
type apiError struct{ Type, Title, Detail string }

func (e apiError) Error() string { return e.Title + ": " + e.Detail }

// isProblem reports whether err is a problem document with the given name.
func isProblem(err error, name string) bool {
	document, _ := errors.AsType[apiError](err)
	return document.Type == "urn:klatch:error:"+name
}

// refused returns the error for a refused connection. It suggests the demo's address if a demo is running.
func (c *nodeClient) refused(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if admin, ok := c.demo.Admin(ctx); ok {
		return fmt.Errorf("no node is listening at %s: for the running klatch demo, use --admin %s", c.base, admin)
	}
	return fmt.Errorf("no node is listening at %s: start one with klatch serve, or specify another with --admin",
		c.base)
}

// notNode returns the error for a response that did not come from a node's admin API.
func (c *nodeClient) notNode(status string, text []byte) error {
	if strings.Contains(string(text), plainToTLS) {
		return fmt.Errorf("the node at %s speaks TLS: use https:// in --admin", c.base)
	}
	return fmt.Errorf("%s returned %s; is it the admin address of a node?", c.base, status)
}

// decode unmarshals a JSON response into v.
func (c *nodeClient) decode(text []byte, v any) error {
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("unexpected response from %s: %w", c.base, err)
	}
	return nil
}

// clusterResponse is the response body of GET /v1/cluster.
type clusterResponse struct {
	Node    string
	State   string
	Ready   bool
	Members []struct {
		Name, Address, HTTP, Admin, Release, State string
		Self                                       bool
	}
	Store    string // the store's self-description, if any
	Problems problems
}
