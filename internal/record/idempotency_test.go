package record

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
	"klatch/store/memory"
)

func TestIdempotencyRecordLastsADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := memory.New(memory.Options{})
		defer records.Close()
		engine := New(Options{Store: records})
		defer engine.Close()
		withWrite := NewOperation(engine, proto.NewKey("t", proto.KindOperation, "with a write"), nil)
		changes, err := withWrite.Prepare(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := records.Transact(t.Context(), changes); err != nil {
			t.Fatal(err)
		}
		alone := NewOperation(engine, proto.NewKey("t", proto.KindOperation, "alone"), nil)
		if err := alone.Keep(t.Context(), &proto.Operation{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(24*time.Hour - time.Second)
		for _, want := range []bool{true, false} {
			for _, o := range []*Operation{withWrite, alone} {
				if got, err := o.Find(t.Context()); err != nil || (got != nil) != want {
					t.Errorf("Find(%s) = %v, %v, want found = %v", o.Key().ID, got, err, want)
				}
			}
			time.Sleep(2 * time.Second)
		}
	})
}
