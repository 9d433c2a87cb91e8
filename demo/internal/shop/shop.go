// Package shop is the demo's background load: a minimal shop with logins and carts, and simulated visitors who notice
// if it forgets them.
package shop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"klatch/internal/http/problem"
	"klatch/session"
)

// receipt is the response to a request that uses the session.
type receipt struct {
	Node string   `json:"node"`
	User string   `json:"user"`
	Cart []string `json:"cart"`
}

// Handler returns the shop on the named node. It needs the session middleware. Every request is safe to repeat.
func Handler(node string) http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, do func(*http.Request, *session.Current) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			s := session.From(r)
			if err := do(r, s); err != nil {
				problem.Of(err).Write(w)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Cache-Control", "no-store")
			_ = json.NewEncoder(w).Encode(receipt{node, s.User(), cartOf(s)}) // fails only if the client is gone
		})
	}
	handle("POST /shop/login/{user}", func(r *http.Request, s *session.Current) error {
		return s.Login(r.Context(), r.PathValue("user"))
	})
	handle("POST /shop/logout", func(r *http.Request, s *session.Current) error { return s.Logout(r.Context()) })
	handle("GET /shop/cart", func(r *http.Request, s *session.Current) error { return s.Load(r.Context()) })
	handle("PUT /shop/cart/{product}", addToCart)
	mux.HandleFunc("GET /shop/catalog", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=60")
		fmt.Fprintln(w, "The catalog, as rendered by", node)
	})
	return mux
}

func cartOf(s *session.Current) []string {
	cart, _ := session.Get[[]string](s, "cart") // a value of another type counts as empty
	return cart
}

// addToCart appends a product to the cart. A repeated request does not add it twice, not even if a node that was
// frozen handles the first attempt much later.
func addToCart(r *http.Request, s *session.Current) error {
	if err := s.Load(r.Context()); err != nil {
		return err
	}
	cart, product := cartOf(s), r.PathValue("product")
	if s.User() == "" || slices.Contains(cart, product) { // without a user, the receipt shows that the session is gone
		return nil
	}
	return s.Set("cart", append(cart, product))
}
