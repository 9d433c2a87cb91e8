package klatch_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strconv"

	"klatch"
	"klatch/session"
)

// This example embeds a node and counts visits in the session, which handlers access with session.From.
func ExampleOpen() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()

	site := node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "visit %d\n", session.From(r).Add("visits", 1))
	})) // pass site to http.ListenAndServe

	response := httptest.NewRecorder()
	site.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", nil))
	fmt.Print(response.Body)
	// Output: visit 1
}

// This example streams server-sent events to a page whenever another of the user's devices makes a change.
func ExampleNode_Events() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	http.HandleFunc("/changes", func(w http.ResponseWriter, r *http.Request) {
		user := session.From(r).User()
		if user == "" {
			http.Error(w, "log in first", http.StatusForbidden)
			return
		}
		changes, err := node.Events(r.Context(), "user:"+user)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for change := range changes {
			fmt.Fprintf(w, "data: %s\n\n", change.Cause)
			_ = http.NewResponseController(w).Flush()
		}
	})
}

// Every node serves the prices from memory. Update retries on conflict, so concurrent changes are not lost.
func ExampleNode_Documents() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx := context.Background()
	prices := node.Documents()
	err = prices.Update(ctx, "prices", func(d *klatch.Document) error {
		d.Body = append(d.Body, "tea 3\n"...)
		return nil
	})
	fmt.Println(err)
	now, err := prices.Get(ctx, "prices")
	fmt.Printf("%s%v\n", now.Body, err)
	// Output:
	// <nil>
	// tea 3
	// <nil>
}

// The transfer is atomic, even if the node crashes partway through.
func ExampleDocuments_Transact() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	transfer := func(from, to string, amount int) error {
		return node.Documents().Transact(context.Background(), func(tx *klatch.Tx) error {
			for id, change := range map[string]int{from: -amount, to: amount} {
				account, err := tx.Get(id)
				if err != nil {
					return err
				}
				balance, _ := strconv.Atoi(string(account.Body)) // 0 for a new account
				if balance+change < 0 {
					return errors.New("not enough money")
				}
				account.Body = strconv.AppendInt(nil, int64(balance+change), 10)
				tx.Put(id, account)
			}
			return nil
		})
	}
	err = node.Documents().Put(context.Background(), "ann", &klatch.Document{Body: []byte("5")})
	fmt.Println(err, transfer("ann", "ben", 3), transfer("ann", "ben", 3))
	// Output: <nil> <nil> not enough money
}

// The client retries an order whose response was lost, and the order is applied only once.
func ExampleNode_Once() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx := context.Background()
	for range 2 {
		err := node.Once(ctx, "client 7, order 1", func(tx *klatch.Tx) error {
			sold, err := tx.Get("sold")
			if err != nil {
				return err
			}
			sold.Body = append(sold.Body, "tea "...)
			tx.Put("sold", sold)
			return nil
		})
		fmt.Println(err)
	}
	sold, err := node.Documents().Get(ctx, "sold")
	fmt.Printf("%s%v\n", sold.Body, err)
	// Output:
	// <nil>
	// <nil>
	// tea <nil>
}
