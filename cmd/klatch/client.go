package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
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

// addClientFlags adds the flags common to all commands that call a node.
func addClientFlags(cmd *cobra.Command, c *nodeClient) {
	cmd.Flags().StringVar(&c.base, "admin", "http://127.0.0.1:7071", "`URL` of the node's admin API")
	cmd.Flags().StringVar(&c.tokenFile, "token-file", "", "`file` with the token to send (default: $"+tokenFileEnv+")")
	c.tls.addFlags(cmd.Flags())
	c.printer.addFlag(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !strings.Contains(c.base, "://") {
			c.base = "http://" + c.base
		}
		if u, err := url.Parse(c.base); err != nil || u.Host == "" {
			return usageError{fmt.Errorf("--admin %q is not a URL, such as http://127.0.0.1:7071", c.base)}
		}
		c.base = strings.TrimSuffix(c.base, "/")
		var err error
		if c.http, err = c.tls.client(); err != nil {
			return err
		}
		defer c.http.CloseIdleConnections()
		return run(cmd, args)
	}
}

// maxResponse caps the size of a response that is read into memory.
const maxResponse = 64 << 20

// call sends a request and returns the response body. Headers have the form "Name: value". An RFC 9457 problem document
// is converted to an error with its title and detail.
func (c *nodeClient) call(ctx context.Context, method, path string, body any, headers ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	result, err := c.open(ctx, method, path, body, headers...)
	if err != nil {
		return nil, err
	}
	defer result.Close()
	return io.ReadAll(io.LimitReader(result, maxResponse))
}

// open is like call but streams the response, with no timeout. The caller must close the body.
func (c *nodeClient) open(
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
	request, err := http.NewRequestWithContext(ctx, method, c.base+path, payload)
	if err != nil {
		return nil, err
	}
	token, err := readToken(cmp.Or(c.tokenFile, os.Getenv(tokenFileEnv)))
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
	var document struct{ Type, Title, Detail string }
	if json.Unmarshal(text, &document) != nil || document.Title == "" {
		return nil, c.notNode(response.Status, text)
	}
	if document.Type == "urn:klatch:error:not-found" { // also returned by the application API
		return nil, fmt.Errorf("the node at %s has no %s: is that its --admin address?", c.base, path)
	}
	return nil, fmt.Errorf("%s: %s", document.Title, document.Detail)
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

func (c *nodeClient) cluster(ctx context.Context) (clusterResponse, []byte, error) {
	var result clusterResponse
	text, err := c.call(ctx, http.MethodGet, "/v1/cluster", nil)
	if err != nil {
		return result, nil, err
	}
	if err := json.Unmarshal(text, &result); err != nil {
		return result, nil, fmt.Errorf("unexpected response from %s: %w", c.base, err)
	}
	return result, text, nil
}
