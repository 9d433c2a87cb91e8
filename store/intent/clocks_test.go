package intent_test

import (
	"testing"
	"time"

	"klatch/store"
	"klatch/store/intent"
)

func TestTransactionCountsTTLFromTheFasterClock(t *testing.T) {
	b := newBase()
	ahead := func() time.Time { return time.Now().Add(2 * time.Hour) }
	slow := intent.New(b, func() (earliest, latest time.Time) { return time.Now(), ahead() })
	_, err := slow.Transact(t.Context(), []store.Change{
		{Verb: store.Put, Key: key("a"), Value: []byte("1"), PutOptions: hourly(store.Absent)},
		{Verb: store.Put, Key: key("b"), Value: []byte("1"), PutOptions: hourly(store.Absent)},
	})
	slow.Close()
	if err != nil {
		t.Fatal(err)
	}
	reader := intent.New(b, nil)
	defer reader.Close()
	if _, expires, err := reader.GetExpiry(t.Context(), key("a")); err != nil || expires.Before(ahead()) {
		t.Errorf("GetExpiry() = %v, %v, want a time after %v", expires, err, ahead())
	}
}
