package upstream

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"klatch/internal/platform/silence"
)

const (
	maxIdle  = 512             // idle connections per backend
	dialTime = 5 * time.Second // for the connection, and again for the TLS handshake
)

func (c *Client) newTransport() *http.Transport {
	return &http.Transport{
		DialContext:           c.connect,
		DialTLSContext:        c.connect,
		ForceAttemptHTTP2:     true,
		MaxConnsPerHost:       c.opts.MaxConnections,
		MaxIdleConns:          2 * maxIdle,
		MaxIdleConnsPerHost:   maxIdle,
		IdleConnTimeout:       c.opts.IdleTimeout,
		ResponseHeaderTimeout: c.opts.Timeout,
		ExpectContinueTimeout: time.Second,
		ReadBufferSize:        16 << 10, // most responses take one read
		DisableCompression:    true,     // leave content encoding to the client
	}
}

// route says how to connect to a backend. serverName is empty without TLS.
type route struct{ network, serverName, address string }

// host encodes r as the host of a URL, which is all that the transport passes to its dialer. The transport also pools
// connections by host, so one that was verified for a name is never used for another. The host is not sent.
func (r route) host() string {
	return hex.EncodeToString([]byte(r.network + " " + r.serverName + " " + r.address))
}

// http1Only, appended to the result of [route.host], keeps a connection from using HTTP/2, which has no Upgrade.
const http1Only = ":1"

// routeOf decodes the result of [route.host], followed by a port.
func routeOf(hostPort string) (r route) {
	host, _, _ := strings.Cut(hostPort, ":")
	text, _ := hex.DecodeString(host) // an invalid route fails to dial
	r.network, r.address, _ = strings.Cut(string(text), " ")
	r.serverName, r.address, _ = strings.Cut(r.address, " ")
	return r
}

// dialError is a failure to connect. No request can have caused it, and none has been sent.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

func (c *Client) connect(ctx context.Context, _, hostPort string) (net.Conn, error) {
	r := routeOf(hostPort)
	dialing, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	conn, err := c.Dial(dialing, r.network, r.address)
	if err != nil {
		return nil, dialError{err}
	}
	if r.serverName == "" {
		return &countingConn{Conn: conn}, nil
	}
	config := c.tls.Clone()
	config.ServerName = r.serverName
	if !strings.HasSuffix(hostPort, http1Only) {
		config.NextProtos = []string{"h2", "http/1.1"}
	}
	secure := tls.Client(conn, config)
	handshake, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	if err := secure.HandshakeContext(handshake); err != nil {
		conn.Close()
		return nil, dialError{err}
	}
	// A request that times out closes an HTTP/1 connection, but an HTTP/2 connection would get the next ones too.
	if secure.ConnectionState().NegotiatedProtocol == "h2" {
		silence.Detect(conn, silence.Limit)
	}
	return secure, nil
}

// countingConn counts the bytes written, which can prove that a request was not sent.
type countingConn struct {
	net.Conn
	written atomic.Int64
}

// Write implements io.Writer.
func (c *countingConn) Write(p []byte) (int, error) {
	c.written.Add(int64(len(p))) // in advance, so that the count is never too low
	n, err := c.Conn.Write(p)
	c.written.Add(int64(n - len(p)))
	return n, err
}

// CloseWrite passes on the half-close of an upgraded connection.
func (c *countingConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}

// reuseTime returns how long a connection may safely stay idle according to a response's Keep-Alive field (RFC 2068,
// section 19.7.1.1), or 0 if it has no timeout. The margin lets a request arrive before the origin closes.
func reuseTime(keepAlive []string) time.Duration {
	for _, line := range keepAlive {
		for parameter := range strings.SplitSeq(line, ",") {
			name, value, _ := strings.Cut(parameter, "=")
			if !strings.EqualFold(strings.TrimSpace(name), "timeout") {
				continue
			}
			if seconds, err := strconv.ParseUint(strings.Trim(value, " \t\""), 10, 31); err == nil {
				timeout := time.Duration(seconds) * time.Second
				return max(timeout-time.Second, timeout/2, 1)
			}
		}
	}
	return 0
}
