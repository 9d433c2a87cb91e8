package etcd

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/store"
)

// If etcd rejects the credentials only after Open has returned, that result stays unread. The next result, once the
// operator has corrected the user, must not block: Close waits for connect.
func TestConnectStopsDespiteUnreadResult(t *testing.T) {
	t.Parallel()
	r := &remote{Store: New(Options{}), address: &address{hosts: []string{testkit.ReserveAddress(t)}}}
	defer r.Store.Close()
	first := make(chan error, 1)
	first <- store.ErrInvalid
	defer func() { <-first }() // unblocks connect if the test fails

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		r.connect(ctx, clientv3.Config{Endpoints: r.address.hosts, Logger: zap.NewNop()}, first)
	}()
	testkit.WaitFor(t, 30*time.Second, "the store has a client", r.Connected)
	stop()
	select {
	case <-stopped:
	case <-time.After(10 * time.Second):
		t.Error("connect is still running after its context was canceled, want it to return")
	}
}
