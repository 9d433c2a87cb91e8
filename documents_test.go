package klatch_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/klatchtest"
)

func TestDocumentsKeepTheirDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := klatchtest.Open(t)
		ctx, documents := t.Context(), node.Documents()
		rewrite := func(tx *klatch.Tx) error {
			doc, err := tx.Get("d")
			if err == nil {
				tx.Put("d", doc)
			}
			return err
		}
		for name, write := range map[string]func() error{
			"Update":   func() error { return documents.Update(ctx, "d", func(*klatch.Document) error { return nil }) },
			"Transact": func() error { return documents.Transact(ctx, rewrite) },
			"Once":     func() error { return node.Once(ctx, time.Now().String(), rewrite) },
		} {
			deadline := time.Now().Add(10 * time.Second).Truncate(time.Millisecond)
			must(t, documents.Put(ctx, "d", &klatch.Document{Expires: deadline}))
			for time.Now().Before(deadline) {
				must(t, write())
				if doc, err := documents.Get(ctx, "d"); err != nil || !doc.Expires.Equal(deadline) {
					t.Fatalf("%s: Get() = %+v, %v, want the deadline %v", name, doc, err, deadline)
				}
				time.Sleep(500 * time.Millisecond)
			}
			if _, err := documents.Get(ctx, "d"); !errors.Is(err, klatch.ErrNotFound) {
				t.Fatalf("%s: Get() at the deadline = %v, want ErrNotFound", name, err)
			}
		}
	})
}

func TestDocumentsWithAPastDeadlineExpireAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		documents := klatchtest.Open(t).Documents()
		for _, past := range []time.Time{time.Now(), time.Unix(0, 0), time.Unix(-1, 0)} {
			doc := new(klatch.Document)
			must(t, documents.Put(t.Context(), "d", doc))
			doc.Expires = past
			must(t, documents.Put(t.Context(), "d", doc))
			if _, err := documents.Get(t.Context(), "d"); !errors.Is(err, klatch.ErrNotFound) {
				t.Fatalf("Get() with the deadline %v = %v, want ErrNotFound", past, err)
			}
		}
	})
}
