// Package sockettest is a client of the API's WebSocket for tests.
package sockettest

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gorilla/websocket"
)

// Message is a request or a response.
type Message struct {
	ID      uint64            `json:"id"`
	Cancel  bool              `json:"cancel,omitempty"`
	Method  string            `json:"method,omitempty"`
	Path    string            `json:"path,omitempty"`
	Status  int               `json:"status,omitempty"`
	Headers map[string]string `json:"headers,omitempty"`
	Body    string            `json:"-"`
}

// Socket is an open WebSocket. One goroutine can send while another receives.
type Socket struct {
	*websocket.Conn
	t testing.TB
}

// Dial opens a socket to the API at url until the end of the test. It returns nil if the status is not 101.
func Dial(t testing.TB, transport *http.Transport, url string, header http.Header) (s *Socket, status int) {
	t.Helper()
	dialer := websocket.Dialer{NetDialContext: transport.DialContext, Subprotocols: []string{"klatch.v1"}}
	conn, response, err := dialer.Dial(strings.Replace(url, "http", "ws", 1)+"/v1/socket", header)
	if err != nil && !errors.Is(err, websocket.ErrBadHandshake) {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if err != nil {
		return nil, response.StatusCode
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &Socket{conn, t}, response.StatusCode
}

// Open is like [Dial], but fails the test if the server refuses.
func Open(t testing.TB, server *httptest.Server, header http.Header) *Socket {
	t.Helper()
	s, status := Dial(t, server.Client().Transport.(*http.Transport), server.URL, header)
	if s == nil {
		t.Fatalf("the upgrade got status %d, want 101", status)
	}
	return s
}

// SendRaw sends any text as a message. A failure shows in the next read.
func (s *Socket) SendRaw(text string) { _ = s.WriteMessage(websocket.BinaryMessage, []byte(text)) }

// Send sends a request.
func (s *Socket) Send(m Message) {
	head, _ := json.Marshal(m) // never fails for strings and numbers
	s.SendRaw(string(head) + "\n" + m.Body)
}

// Next returns the next response, or the error that has ended the socket.
func (s *Socket) Next() (m Message, err error) {
	_, text, err := s.ReadMessage()
	if err != nil {
		return m, err
	}
	head, body, _ := bytes.Cut(text, []byte("\n"))
	if err := json.Unmarshal(head, &m); err != nil {
		s.t.Errorf("the response %.100q has no valid head: %v", text, err)
	}
	m.Body = string(body)
	return m, nil
}

// Want returns the next response, which must have the given ID and status.
func (s *Socket) Want(id uint64, status int) Message {
	s.t.Helper()
	m, err := s.Next()
	if err != nil || m.ID != id || m.Status != status {
		s.t.Fatalf("got ID %d, status %d, %.200q, %v, want ID %d, status %d", m.ID, m.Status, m.Body, err, id, status)
	}
	return m
}

// Do sends a request, and returns its response, which must come next and have the given status.
func (s *Socket) Do(status int, request Message) Message {
	s.t.Helper()
	s.Send(request)
	return s.Want(request.ID, status)
}

// WantClosed checks that the node closes the socket next, with the given code.
func (s *Socket) WantClosed(code int) {
	s.t.Helper()
	if m, err := s.Next(); !websocket.IsCloseError(err, code) {
		s.t.Errorf("got status %d, %v, want the close code %d", m.Status, err, code)
	}
}
