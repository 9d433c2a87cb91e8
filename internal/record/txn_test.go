package record

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// otherKind is a distinct value type with the same encoding as document.
type otherKind struct{ document }

func TestTxnCommitsSeveralKindsAtomically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		documents := newCache(s)
		engine := documents.engine
		defer engine.Close()
		others := NewTable(engine, Kind[otherKind]{ID: 'k', Decode: func(k proto.Key, data []byte) (otherKind, error) {
			d, err := decodeDocument(k, data)
			return otherKind{d}, err
		}})
		d := document{&proto.Document{}}
		d.Stamp(engine.Clock.Next(0), 1)
		otherKey, data := proto.NewKey("t", 'k', "k"), d.Encode()
		if _, err := s.Put(t.Context(), otherKey, data, store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}

		attempts := 0
		err := engine.Txn(t.Context(), func(tx *Txn) (err error) {
			var base *Entry[otherKind] // the first attempt wrongly expects no record
			if attempts++; tx.Level == Latest {
				if _, err := s.Get(t.Context(), key); !errors.Is(err, store.ErrNotFound) {
					t.Errorf("Get(document) after the conflict = %v, want ErrNotFound", err)
				}
				base, err = others.Get(t.Context(), otherKey, Want{Level: tx.Level})
			}
			Stage(tx, documents, Write[document]{Key: key, Value: d, Encoded: data, TTL: store.Forever})
			Stage(tx, others, Write[otherKind]{
				Key: otherKey, Base: base, Value: otherKind{d}, Encoded: data, TTL: store.Forever,
			})
			return err
		})
		if err != nil || attempts != 2 {
			t.Fatalf("Txn() = %v after %d attempts, want nil after 2", err, attempts)
		}
		for _, k := range []proto.Key{key, otherKey} {
			if got, ok := engine.Served(k); !ok || got != d.Version {
				t.Errorf("Served(%s) = %v, %v, want %v", k, got, ok, d.Version)
			}
		}
	})
}

func TestRetryBacksOffAndEndsWithItsContext(t *testing.T) {
	for _, failure := range []error{store.ErrConflict, ErrStale} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			const limit = 200 // twice the expected number
			attempts := 0
			err := Retry(ctx, func(Level) error {
				if attempts++; attempts > limit {
					return nil
				}
				return failure
			})
			if !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("Retry(%q) = %v after %d attempts, want ErrUnavailable within %d", failure, err, attempts,
					limit)
			}
		})
	}
}
