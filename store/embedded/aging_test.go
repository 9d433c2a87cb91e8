//go:build e2e

package embedded

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/testkit/aging"
	"klatch/store/etcd"
	"klatch/store/internal/remote"
)

// The member compacts and defragments its database by itself. The records go through a second client, whose sweeper
// keeps pace with the clock.
func TestSixtyDays(t *testing.T) {
	ShrinkLimits(t)
	remote.Capacity = 64 << 20
	quota = 128 << 20
	node := openAlone(t, t.TempDir(), zap.NewNop())
	defer node.Close()
	m := node.progress.get().member
	clock := aging.NewClock()
	s := etcd.New(etcd.Options{Now: clock.Now, SweepInterval: 50 * time.Millisecond})
	defer s.Close()
	s.Use(m.client, m.etcd.Server.LeaderChangedNotify)
	size := func() (aging.Size, error) {
		all, err := m.client.Get(t.Context(), "", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			return aging.Size{}, err
		}
		// Compactions follow real time, so the size of the file would show how fast the machine runs the days.
		err = m.compact(t.Context(), all.Header.Revision)
		return aging.Size{Entries: all.Count, Bytes: m.etcd.Server.Backend().SizeInUse()}, err
	}
	aging.Run(t, aging.Database{Store: s, Advance: clock.Advance, Size: size, Background: true})
}
