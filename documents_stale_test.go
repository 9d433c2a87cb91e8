package klatch_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/nodetest"
	"klatch/proto"
	"klatch/store"
)

// updateMethods are the ways to read, modify and write the document "stock".
var updateMethods = map[string]func(context.Context, *Node, func(*Document) error) error{
	"Update": func(ctx context.Context, n *Node, change func(*Document) error) error {
		return n.Documents().Update(ctx, "stock", change)
	},
	"Transact": func(ctx context.Context, n *Node, change func(*Document) error) error {
		return n.Documents().Transact(ctx, changeStock(change))
	},
	"Once": func(ctx context.Context, n *Node, change func(*Document) error) error {
		return n.Once(ctx, "order", changeStock(change))
	},
}

func changeStock(change func(*Document) error) func(*Tx) error {
	return func(tx *Tx) error {
		doc, err := tx.Get("stock")
		if err != nil {
			return err
		}
		err = change(doc)
		tx.Put("stock", doc)
		return err
	}
}

var errOutOfStock = errors.New("out of stock")

// sell decrements a stock of one digit.
func sell(doc *Document) error {
	if len(doc.Body) == 0 || doc.Body[0] == '0' {
		return errOutOfStock
	}
	doc.Body[0]--
	return nil
}

// storeStock changes the document "stock" in the shared store, and notifies no node. An empty stock deletes it.
func storeStock(t *testing.T, stock string) {
	t.Helper()
	engine := record.New(record.Options{Store: nodetest.Shared.Records, Publisher: fake.Publisher{}, Writer: 1})
	defer engine.Close()
	m, err := document.New(document.Options{Records: engine, Tenant: proto.DefaultTenant})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	change := document.Change{ID: "stock", Delete: true}
	if stock != "" {
		change = document.Change{ID: "stock", Draft: &document.Draft{Body: []byte(stock)}}
	}
	if _, _, err := m.Transact(t.Context(), []document.Change{change}); err != nil {
		t.Fatal(err)
	}
}

// stockOf returns the body of the document "stock", or "" if there is none.
func stockOf(t *testing.T, get func(context.Context, string) (*Document, error)) string {
	t.Helper()
	doc, err := get(t.Context(), "stock")
	if errors.Is(err, ErrNotFound) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(doc.Body)
}

// withStock runs test on a node that serves the stock cached, while the store holds the stock stored.
func withStock(t *testing.T, name, cached, stored string, test func(*testing.T, *Node)) {
	t.Run(fmt.Sprintf("%s/cached=%s,stored=%s", name, cached, stored), func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := nodetest.Open(t, Config{Store: nodetest.NewSharedStore(t)})
			time.Sleep(5 * time.Second) // until the node knows that it is alone, and uses its cache
			storeStock(t, cached)
			stockOf(t, n.Documents().Get)
			if stored != cached {
				storeStock(t, stored)
			}
			if got := stockOf(t, n.Documents().Get); got != cached {
				t.Fatalf("the node serves %q, want %q", got, cached)
			}
			test(t, n)
		})
	})
}

func TestDocumentUpdatesDoNotDependOnStaleEntries(t *testing.T) {
	outcomes := map[string]struct {
		left string
		err  error
	}{"": {"", errOutOfStock}, "0": {"0", errOutOfStock}, "1": {"0", nil}, "5": {"4", nil}}
	for name, update := range updateMethods {
		for cached := range outcomes {
			for stored, want := range outcomes {
				withStock(t, name, cached, stored, func(t *testing.T, n *Node) {
					err := update(t.Context(), n, sell)
					if left := stockOf(t, n.Documents().GetLatest); !errors.Is(err, want.err) || left != want.left {
						t.Errorf("got %v with %q left, want %v with %q", err, left, want.err, want.left)
					}
				})
			}
		}
	}
}

func TestDocumentUpdatesReturnNoUncheckedError(t *testing.T) {
	for name, update := range updateMethods {
		withStock(t, name, "0", "5", func(t *testing.T, n *Node) {
			nodetest.LastStoreLink().Inject(fake.Transact, fake.Fail(store.ErrUnavailable))
			if err := update(t.Context(), n, sell); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("got %v, want %v", err, store.ErrUnavailable)
			}
		})
	}
}

func TestDocumentUpdatesEndWithTheirContext(t *testing.T) {
	for name, update := range updateMethods {
		withStock(t, name, "1", "5", func(t *testing.T, n *Node) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			err := update(ctx, n, func(doc *Document) error {
				cancel()
				return sell(doc)
			})
			if !errors.Is(err, context.Canceled) {
				t.Errorf("got %v after a conflict, want %v", err, context.Canceled)
			}
		})
	}
}

func TestDocumentsTransactEndsAlthoughConflictsGoOn(t *testing.T) {
	for conflicts, want := range map[int]error{5: nil, 100: store.ErrUnavailable} {
		withStock(t, fmt.Sprint(conflicts), "1", "1", func(t *testing.T, n *Node) {
			attempts := 0
			err := n.Documents().Transact(t.Context(), func(tx *Tx) error {
				_, err := tx.Get("stock")
				attempts++
				if attempts <= conflicts {
					time.Sleep(time.Second)
					storeStock(t, "2")
				}
				return err
			})
			if !errors.Is(err, want) {
				t.Errorf("Transact() = %v after %d attempts, want %v", err, attempts, want)
			}
		})
	}
}

func TestDocumentsUpdateStoreOperations(t *testing.T) {
	for _, c := range []struct {
		cached, stored string
		want           []fake.Method
	}{
		{"5", "5", []fake.Method{fake.Put}},
		{"1", "5", []fake.Method{fake.Put, fake.Get, fake.Put}},
		{"0", "0", []fake.Method{fake.Transact}},
	} {
		withStock(t, "Update", c.cached, c.stored, func(t *testing.T, n *Node) {
			var got []fake.Method
			nodetest.LastStoreLink().Inject(fake.Get|fake.Put|fake.Transact, func(op *fake.Op) error {
				if op.Key.Kind == proto.KindDocument || op.Method == fake.Transact {
					got = append(got, op.Method)
				}
				return op.Apply()
			})
			if err := n.Documents().Update(t.Context(), "stock", sell); !slices.Equal(got, c.want) {
				t.Errorf("Update() = %v with the store operations %v, want %v", err, got, c.want)
			}
		})
	}
}
