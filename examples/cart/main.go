// Cart is a shopping cart that loses no updates when a visitor uses several tabs concurrently.
package main

import (
	"fmt"
	"html/template"
	"log"
	"net/http"
	"slices"
	"time"

	"klatch"
	"klatch/session"
)

var products = []string{"Tea", "Coffee", "Milk & sugar"}

var page = template.Must(template.New("page").Parse(`<!doctype html>
<title>Cart</title>
<form method="post">
{{range .}}	<p>{{.Name}}: {{.Count}} <button name="product" value="{{.Name}}">Add to cart</button></p>
{{end}}	<button formaction="/order">Order</button>
</form>
`))

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", show)
	mux.HandleFunc("POST /{$}", add)
	mux.HandleFunc("POST /order", order)
	server := http.Server{
		Addr:        ":8080",
		Handler:     http.NewCrossOriginProtection().Handler(node.Middleware(mux)),
		ReadTimeout: 10 * time.Second,
	}
	log.Fatal(server.ListenAndServe())
}

func show(w http.ResponseWriter, r *http.Request) {
	type line struct {
		Name  string
		Count int
	}
	var cart []line
	for _, name := range products {
		cart = append(cart, line{name, session.From(r).Int(name)})
	}
	if err := page.Execute(w, cart); err != nil {
		log.Print(err)
	}
}

func add(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4096)
	product := r.PostFormValue("product")
	if !slices.Contains(products, product) { // keep arbitrary input out of the session
		http.Error(w, "We do not have this product.", http.StatusBadRequest)
		return
	}
	session.From(r).Add(product, 1) // Add is atomic; with Set, concurrent clicks could overwrite each other
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

func order(w http.ResponseWriter, r *http.Request) {
	s := session.From(r)
	if err := s.Lock(r.Context()); err != nil { // serialize checkouts: the second tab sees an empty cart
		log.Print(err)
		http.Error(w, "Please try again.", session.Status(err))
		return
	}
	ordered := 0
	for _, name := range products {
		ordered += s.Int(name)
		s.Delete(name)
	}
	fmt.Fprintf(w, "Ordered: %d\n", ordered)
}
