package remote

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"klatch/internal/secret"
)

// listen serves peers as a member's peer handler. get requests a path and returns the response body.
func listen(t *testing.T, peers http.HandlerFunc) (get func(path string) io.Reader) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	keys := []secret.Secret{secret.New()}
	secrets := func() []secret.Secret { return keys }
	listener, network := Listen(socket, secrets, func() State { return State{} }), NewNetwork(secrets)
	t.Cleanup(listener.Close)
	t.Cleanup(network.Close)
	listener.Serve(peers, grpc.NewServer())
	return func(path string) io.Reader {
		response, err := network.http.Get("https://" + socket.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { response.Body.Close() })
		return response.Body
	}
}

func TestListenerFailsWritesToAMemberThatDoesNotRead(t *testing.T) {
	t.Parallel()
	failed := make(chan error, 1)
	get := listen(t, func(w http.ResponseWriter, _ *http.Request) {
		var err error
		for block := make([]byte, 1<<16); err == nil; {
			_, err = w.Write(block)
		}
		failed <- err
	})
	get("/raft/stream/message/a1")
	select {
	case err := <-failed:
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write = %v, want %v", err, os.ErrDeadlineExceeded)
		}
	case <-time.After(time.Minute):
		t.Error("Write still blocks, want a timeout")
	}
}

func TestListenerHoldsOnlyStreamRequestsUntilTheMemberStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listener
		request := func(path string) *served { return l.memberFor(httptest.NewRequest(http.MethodGet, path, nil)) }
		if got := request("/raft/stream/message/a1"); got != nil {
			t.Errorf("member of a node without one = %v, want nil", got)
		}
		want := &served{}
		time.AfterFunc(streamWait/2, func() { l.member.Store(want) })
		if got := request("/raft"); got != nil {
			t.Errorf("member for a message = %v, want nil at once", got)
		}
		if got := request("/raft/stream/message/a1"); got != want {
			t.Errorf("member for a stream = %v, want the one that has started meanwhile", got)
		}
	})
}
