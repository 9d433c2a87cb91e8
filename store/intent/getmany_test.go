package intent_test

import (
	"context"
	"errors"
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
		reader, writer := intent.New(slow, nil), intent.New(slow.Base, nil)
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

func TestGetManyWithoutSnapshotReadsEachRecordOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &slowReader{Base: newBase()}
		reader, writer := intent.New(slow, nil), intent.New(slow.Base, nil)
		defer reader.Close()
		defer writer.Close()
		setAll(t, writer, 1, key("a"), key("b"))
		time.Sleep(time.Minute) // the transaction cleans up in the background
		got, err := reader.GetMany(store.WithoutSnapshot(t.Context()), []proto.Key{key("a"), key("b")})
		if err != nil || string(got[0].Value) != "1" || string(got[1].Value) != "1" || slow.reads.Load() != 2 {
			t.Errorf("GetMany = %v, %v after %d reads, want both values after 2", got, err, slow.reads.Load())
		}
	})
}

// busyBase is a base store in which another node writes before each read.
type busyBase struct {
	intent.Base
	write  func(read proto.Key)
	writes atomic.Int64 // made through busyBase
}

func (b *busyBase) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	b.write(key)
	return b.Base.GetExpiry(ctx, key)
}

func (b *busyBase) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	b.writes.Add(1)
	return b.Base.Put(ctx, key, value, opts)
}

// tooManyToLock returns more keys than one transaction can lock.
func tooManyToLock() []proto.Key {
	keys := make([]proto.Key, 1500)
	for i := range keys {
		keys[i] = key(strconv.Itoa(i))
	}
	return keys
}

// setAll gives all keys the value n in one transaction.
func setAll(t *testing.T, s store.Store, n int, keys ...proto.Key) {
	var changes []store.Change
	for _, key := range keys {
		changes = append(changes,
			store.Change{Verb: store.Put, Key: key, Value: []byte(strconv.Itoa(n)), PutOptions: hourly(store.Any)})
	}
	if _, err := s.Transact(t.Context(), changes); err != nil {
		t.Errorf("Transact: %v", err)
	}
}

// The hot key changes before each of its reads. One of these writes also changes a quiet key, which GetMany must see
// if and only if it sees that write of the hot key, or a later one.
func TestGetManyOfManyKeysToleratesOneHotKey(t *testing.T) {
	keys := tooManyToLock()
	hot, quiet := keys[700], keys[0]
	for joint := 1; joint <= 6; joint++ {
		synctest.Test(t, func(t *testing.T) {
			busy := &busyBase{Base: newBase()}
			reader, writer := intent.New(busy, nil), intent.New(busy.Base, nil)
			defer reader.Close()
			defer writer.Close()
			n := 0
			busy.write = func(read proto.Key) {
				if read != hot {
					return
				}
				time.Sleep(time.Millisecond) // concurrent reads of other keys finish first
				if n++; n == joint {
					setAll(t, writer, n, hot, quiet)
				} else {
					setAll(t, writer, n, hot)
				}
			}
			got, err := reader.GetMany(t.Context(), keys)
			if err != nil {
				t.Fatalf("GetMany: %v", err)
			}
			seen, _ := strconv.Atoi(string(got[700].Value))
			if seen == 0 || (seen >= joint) != (got[0].Value != nil) {
				t.Errorf("write %d changed both keys, but GetMany = %d for the hot key and %q for the quiet one",
					joint, seen, got[0].Value)
			}
			if writes := busy.writes.Load(); writes != 0 {
				t.Errorf("GetMany made %d writes, want 0", writes)
			}
		})
	}
}

func TestGetManyOfManyKeysLocksOnlyHotKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := tooManyToLock()
		a, b := keys[0], keys[700]
		busy := &busyBase{Base: newBase()}
		reader, writer := intent.New(busy, nil), intent.New(busy.Base, nil)
		defer reader.Close()
		defer writer.Close()
		n := 0
		busy.write = func(read proto.Key) {
			if read == b && busy.writes.Load() == 0 { // the writer cannot get past the reader's locks
				time.Sleep(time.Millisecond) // a is read first
				n++
				setAll(t, writer, n, a, b)
				time.Sleep(time.Millisecond) // the writer unlocks in the background, and a race with it costs a write
			}
		}
		got, err := reader.GetMany(t.Context(), keys)
		if err != nil {
			t.Fatalf("GetMany: %v", err)
		}
		if want := strconv.Itoa(n); string(got[0].Value) != want || string(got[700].Value) != want {
			t.Errorf("GetMany = %q and %q, want %s for both", got[0].Value, got[700].Value, want)
		}
		if writes := busy.writes.Load(); writes > 6 {
			t.Errorf("GetMany made %d writes, want at most 6 to lock and unlock two records", writes)
		}
	})
}

func TestGetManyFailsIfTooManyKeysAreHot(t *testing.T) {
	busy := &busyBase{Base: newBase()}
	busy.write = func(read proto.Key) {
		if _, err := busy.Base.Put(t.Context(), read, []byte("x"), hourly(store.Any)); err != nil {
			t.Errorf("Put: %v", err)
		}
	}
	reader := intent.New(busy, nil)
	defer reader.Close()
	if _, err := reader.GetMany(t.Context(), tooManyToLock()); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("GetMany = %v, want %q", err, store.ErrUnavailable)
	}
}
