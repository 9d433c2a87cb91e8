package resp

import (
	"fmt"
	"strings"
	"testing"

	"klatch/internal/storage/monitor"
	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
)

func TestTimeoutIsOverloadWhileCPUIsLow(t *testing.T) {
	failing := fake.NewStore(memory.New(memory.Options{}))
	s := newBareServer(t, failing)
	s.BlameCPU = func(err error) error { return fmt.Errorf("%w: %w", monitor.ErrCPU, err) }
	failing.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
	for _, command := range []string{"GET k", "SET k v", "DEL k"} {
		if got, want := converse(s, encode(command)), "-TRYAGAIN node overloaded"; !strings.HasPrefix(got, want) {
			t.Errorf("%s = %q, want %q", command, got, want)
		}
	}
}
