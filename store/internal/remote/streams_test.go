package remote

import (
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"klatch/internal/secret"
)

func TestResetStreamsResetsOnlyThatMembersStreams(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	keys := []secret.Secret{secret.New()}
	secrets := func() []secret.Secret { return keys }
	listener, network := Listen(socket, secrets, func() State { return State{} }), NewNetwork(secrets)
	defer listener.Close()
	defer network.Close()
	finish := make(chan struct{})
	listener.Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		<-finish
	}), grpc.NewServer())

	want := map[string]error{"/raft/stream/message/a1": syscall.ECONNRESET, "/raft/stream/message/b2": nil, "/raft/snapshot/a1": nil}
	bodies := map[string]io.Reader{}
	for path := range want {
		response, err := network.http.Get("https://" + socket.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		bodies[path] = response.Body
	}
	listener.ResetStreams(0xa1)
	close(finish)
	for path, body := range bodies {
		if _, err := io.ReadAll(body); !errors.Is(err, want[path]) {
			t.Errorf("read %s: got %v, want %v", path, err, want[path])
		}
	}
}
