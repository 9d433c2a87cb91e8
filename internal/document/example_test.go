package document_test

import (
	"context"
	"errors"
	"fmt"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store/memory"
)

// This example uses optimistic concurrency: a write conditioned on the version that was read fails if another client
// has modified the document since.
func ExampleManager() {
	engine := record.New(record.Options{Store: memory.New(memory.Options{}), Publisher: fake.Publisher{}, Writer: 1})
	defer engine.Close()
	m, err := document.New(document.Options{Records: engine, Tenant: "shop"})
	if err != nil {
		panic(err)
	}
	defer m.Close()
	ctx := context.Background()

	first, created, err := m.Put(ctx, "prices", document.Draft{Body: []byte("tea 3")}, document.Condition{Absent: true})
	fmt.Println(created, err)
	_, _, err = m.Put(ctx, "prices", document.Draft{Body: []byte("tea 4")}, document.Condition{Version: first.Version})
	fmt.Println(err)
	_, _, err = m.Put(ctx, "prices", document.Draft{Body: []byte("tea 5")}, document.Condition{Version: first.Version})
	fmt.Println(errors.Is(err, document.ErrConflict))

	now, err := m.Get(ctx, "prices", document.ReadOptions{})
	fmt.Println(string(now.Body), err)
	// Output:
	// true <nil>
	// <nil>
	// true
	// tea 4 <nil>
}
