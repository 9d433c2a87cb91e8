package keyspace

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store/memory"
)

func TestPendingExpiriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		slow := fake.NewStore(s)
		m, err := New(Options{Records: record.New(record.Options{Store: slow, Writer: 1}), Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer time.Sleep(time.Minute) // for the delayed reads
		defer m.Close()
		slow.Inject(fake.Get, fake.Delay(time.Second))
		check := func(pending int) {
			t.Helper()
			synctest.Wait()
			m.expiries.mu.Lock()
			defer m.expiries.mu.Unlock()
			if e := m.expiries; len(e.queue) != pending || e.writers != reclaimWriters {
				t.Errorf("%d keys wait for %d writers, want %d for all", len(e.queue), e.writers, pending)
			}
		}
		for range reclaimWriters + 10 {
			m.expireAt(m.keyOf(0, []byte("k")), m.records.Now())
			synctest.Wait()
		}
		check(1)
		for i := range maxPendingExpiries + 10 {
			m.queueExpiry(m.keyOf(0, []byte(strconv.Itoa(i))))
		}
		check(maxPendingExpiries)
	})
}
