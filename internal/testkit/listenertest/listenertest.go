// Package listenertest sends requests that net/http would not, to the HTTP listeners of the core and of modules.
package listenertest

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"klatch/internal/http/pace"
)

// HTTP1 sends a raw HTTP/1 request and returns the response status and body.
func HTTP1(t *testing.T, address string, secure bool, request string) (int, string) {
	t.Helper()
	status, _, body := HTTP1Header(t, address, secure, request)
	return status, body
}

// HTTP1Header is like HTTP1, and also returns the response header.
func HTTP1Header(t *testing.T, address string, secure bool, request string) (int, http.Header, string) {
	t.Helper()
	var conn net.Conn
	var err error
	if secure {
		conn, err = tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
	} else {
		conn, err = net.Dial("tcp", address)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, strings.ReplaceAll(request, "\n", "\r\n")+"\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, response.Header, string(body)
}

// http2Request sends an HTTP/2 request and returns the response status. Fields have the form "name value".
func http2Request(t *testing.T, address string, fields ...string) string {
	t.Helper()
	conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range fields {
		name, value, _ := strings.Cut(field, " ")
		if err := encoder.WriteField(hpack.HeaderField{Name: name, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	framer := http2.NewFramer(conn, conn)
	framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err = io.WriteString(conn, http2.ClientPreface)
	err = errors.Join(err, framer.WriteSettings(), framer.WriteHeaders(http2.HeadersFrameParam{
		StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true,
	}))
	if err != nil {
		t.Fatal(err)
	}
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			t.Fatalf("%q: %v", fields, err)
		}
		switch frame := frame.(type) {
		case *http2.MetaHeadersFrame:
			return frame.PseudoValue("status")
		case *http2.RSTStreamFrame:
			return frame.ErrCode.String()
		}
	}
}

var errOpen = errors.New("the connection is still open")

// Trickle sends a body slowly and returns the response. It returns an error if the server does not close the connection
// in time.
func Trickle(address, path string) (response string, err error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	var received strings.Builder
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: shop.example\r\nContent-Type: "+
		"application/json\r\nContent-Length: 1000\r\n\r\n", path); err != nil {
		return "", err
	}
	for began := time.Now(); time.Since(began) < 3*pace.Grace; {
		if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			return "", err
		}
		_, err := io.Copy(&received, conn)
		if timeout := net.Error(nil); !errors.As(err, &timeout) || !timeout.Timeout() {
			return received.String(), nil
		}
		if _, err := conn.Write([]byte(" ")); err != nil {
			return received.String(), nil
		}
	}
	return "", fmt.Errorf("%s%s: %w", address, path, errOpen)
}

// RejectsInvalidHosts sends invalid hosts, in every form that HTTP allows, to a plaintext and a TLS listener. Both
// must serve path for the host shop.example.
func RejectsInvalidHosts(t *testing.T, address, secure, path string) {
	t.Helper()
	for _, request := range []string{
		"GET http://shop.example%2fdir/static HTTP/1.1\nHost: shop.example",
		"GET http://ann@shop.example" + path + " HTTP/1.1\nHost: shop.example",
		"GET " + path + " HTTP/1.1",
		"GET " + path + " HTTP/1.1\nHost: shop.example\nHost: a.example",
		"GET " + path + " HTTP/1.1\nHost: shop.example/dir",
		"GET " + path + " HTTP/1.1\nHost: shop.example, a.example",
		"GET " + path + " HTTP/1.1\nHost: shop.example:80:80",
		"GET " + path + " HTTP/1.1\nHost: shop.example:http",
		"GET " + path + " HTTP/1.1\nHost: *.example",
		"GET " + path + " HTTP/1.0\nHost: a..example",
	} {
		if status, _ := HTTP1(t, address, false, request); status != http.StatusBadRequest {
			t.Errorf("%s: %q = %d, want 400", path, request, status)
		}
	}
	for _, host := range []string{
		"shop.example/dir", "shop.example?a", "shop.example#", "a.example /", "a.example,shop.example",
		"shop.example:443/dir", "shop.example\\dir",
	} {
		if status := http2Request(t, secure, ":method GET", ":scheme https", ":path /static",
			":authority "+host); status != "400" {
			t.Errorf("%s: :authority %s = %s, want 400", path, host, status)
		}
	}
	if status := http2Request(t, secure, ":method GET", ":scheme https", ":path "+path, ":authority a.example",
		"host shop.example"); status != "400" {
		t.Errorf("%s: status with two hosts = %s, want 400", path, status)
	}
	for _, method := range []string{"TRACE", "CONNECT"} {
		if status, _ := HTTP1(t, address, false, method+" "+path+" HTTP/1.1\nHost: shop.example"); status < 400 {
			t.Errorf("%s: %s = %d, want an error status", path, method, status)
		}
	}
	// Load balancers probe with HTTP/1.0.
	if status, _ := HTTP1(t, address, false, "GET /healthz HTTP/1.0"); status != http.StatusOK {
		t.Errorf("%s: GET /healthz without a host = %d, want 200", path, status)
	}
}
