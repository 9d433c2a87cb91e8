package demo

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"syscall"
	"time"
)

// Client controls a running demo from another terminal.
type Client struct {
	BasePort int // the demo's --base-port; defaults to DefaultBasePort
}

// clientTimeout bounds each request. It exceeds the time a node needs to become ready.
const clientTimeout = time.Minute

// Nodes returns the running nodes.
func (c Client) Nodes(ctx context.Context) ([]NodeInfo, error) {
	var nodes []NodeInfo
	err := c.call(ctx, http.MethodGet, "/nodes", &nodes)
	return nodes, err
}

// Admin returns the URL of the demo's console and admin API. ok is false unless the demo has a running node.
func (c Client) Admin(ctx context.Context) (url string, ok bool) {
	nodes, err := c.Nodes(ctx)
	return adminURL(cmp.Or(c.BasePort, DefaultBasePort)), err == nil && len(nodes) > 0
}

// Add restarts a stopped node, or starts a new one if all are running, and waits until it is ready.
func (c Client) Add(ctx context.Context) (NodeInfo, error) {
	var info NodeInfo
	err := c.call(ctx, http.MethodPost, "/nodes", &info)
	return info, err
}

// Kill simulates a crash of the named node and waits for its process to exit.
func (c Client) Kill(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, "/nodes/"+url.PathEscape(name), nil)
}

func (c Client) call(ctx context.Context, method, path string, result any) error {
	port := cmp.Or(c.BasePort, DefaultBasePort)
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+loopback(port)+path, nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{DialContext: (&net.Dialer{}).DialContext}
	defer transport.CloseIdleConnections()
	response, err := (&http.Client{Transport: transport}).Do(request)
	const advice = "start one with klatch demo, or set its port with --base-port"
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("no demo is running on port %d: %s", port, advice)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("the server on port %d has exited or is not a demo: %s", port, advice)
	case err != nil:
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		var said struct{ Detail string }
		if err := json.Unmarshal(text, &said); err != nil || said.Detail == "" {
			return notDemo(port, response.Status)
		}
		return errors.New(said.Detail)
	}
	if result != nil && json.Unmarshal(text, result) != nil {
		return notDemo(port, response.Status)
	}
	return nil
}

func notDemo(port int, status string) error {
	return fmt.Errorf("port %d responded with %s, but is not the control port of a demo: "+
		"set the demo's port with --base-port", port, status)
}
