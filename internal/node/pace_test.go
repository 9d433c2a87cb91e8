package node

import (
	"strings"
	"sync"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/internal/testkit/listenertest"
)

// A client sends one byte per second to each listener. The node must close the connection.
func TestSlowRequestBodyClosesConnection(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	config := valid()
	config.ClientMinRate = 500
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })

	var clients sync.WaitGroup
	for listener, path := range map[string]string{
		"app": "/app", "http": "/v1/sessions", "admin": "/v1/sessions",
	} {
		clients.Go(func() {
			response, err := listenertest.Trickle(n.Address(listener), path)
			if err != nil {
				t.Error(err)
			}
			if strings.Count(response, "HTTP/1.1 ") > 1 {
				t.Errorf("%s parsed the rest of the body as another request: %q", listener, response)
			}
		})
	}
	clients.Wait()
}
