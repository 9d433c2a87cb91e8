package intent_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
)

// slowReader is a base store whose reads are slower than the transactions of other nodes.
type slowReader struct {
	intent.Base
	reads atomic.Int64
}

func (r *slowReader) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	r.reads.Add(1)
	time.Sleep(10 * time.Millisecond)
	return r.Base.GetExpiry(ctx, key)
}

func TestGetManyIsNotStarvedByWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &slowReader{Base: newBase()}
		reader, writer := intent.New(slow), intent.New(slow.Base)
		defer reader.Close()
		defer writer.Close()
		var writing sync.WaitGroup
		defer writing.Wait()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		writing.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				a := store.Change{Verb: store.Put, Key: key("a"), PutOptions: hourly(store.Any)}
				a.Value = []byte(strconv.Itoa(i))
				b := a
				b.Key = key("b")
				if _, err := writer.Transact(t.Context(), []store.Change{a, b}); err != nil {
					t.Errorf("Transact: %v", err)
				}
				time.Sleep(3 * time.Millisecond)
			}
		})
		got, err := reader.GetMany(ctx, []proto.Key{key("a"), key("b"), key("none")})
		if err != nil || got[0].Value == nil || string(got[0].Value) != string(got[1].Value) {
			t.Errorf("GetMany = %v, %v, want equal values for a and b", got, err)
		}
		if reads := slow.reads.Load(); reads > 50 {
			t.Errorf("GetMany made %d reads, want at most 50", reads)
		}
	})
}
