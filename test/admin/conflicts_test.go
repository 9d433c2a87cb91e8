package admin

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/internal/admin"
	"klatch/internal/testkit"
	"klatch/session"
)

// raceOverCart runs a checkout that overlaps an addition to the cart, in a Go program that has no admin listener.
func raceOverCart(program *klatch.Node) {
	mux := http.NewServeMux()
	var cookies []*http.Cookie
	post := func(target string) {
		r := httptest.NewRequest(http.MethodPost, target, nil)
		for _, cookie := range cookies {
			r.AddCookie(cookie)
		}
		w := httptest.NewRecorder()
		program.Middleware(mux).ServeHTTP(w, r)
		cookies = w.Result().Cookies()
	}
	mux.HandleFunc("POST /cart/{item}", func(_ http.ResponseWriter, r *http.Request) {
		_ = session.From(r).Set("cart", r.PathValue("item"))
	})
	mux.HandleFunc("POST /checkout/", func(_ http.ResponseWriter, r *http.Request) {
		_ = session.From(r).Set("order", session.From(r).String("cart"))
		post("http://shop.test/cart/secret-gift")
	})
	post("http://shop.test/cart/tea")
	post("http://shop.test/checkout/secret4711?coupon=secret")
}

func TestConflictsOfAnyNodeAreListed(t *testing.T) {
	testkit.Integration(t) // a request waits for no turn if the turn's node replies too late
	o := newOperator(t)
	o.page("GET /conflicts", "No recent conflicts")
	var log bytes.Buffer
	program, err := klatch.Open(klatch.Config{
		Application: "default",
		Name:        "program", Store: o.store, Gossip: "127.0.0.1:0", Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	raceOverCart(program)

	var listed string
	testkit.Eventually(t, time.Minute, func() error {
		var overview admin.Overview
		o.api("GET /v1/overview", 200, &overview)
		listed = o.api("GET /v1/conflicts", 200, nil)
		complete := strings.Contains(listed, `"refused":1`) && strings.Contains(listed, `"path":"/cart/{item}"}]`)
		if !overview.Well || len(overview.Racing) != 1 || !complete {
			return fmt.Errorf("got %+v and %s, want a healthy cluster, one refusal and its cause", overview, listed)
		}
		return nil
	})
	if !strings.Contains(listed, `"path":"/checkout/*"`) || strings.Contains(listed, "secret") {
		t.Errorf("got %s, want the checkout's route, and no secret", listed)
	}
	o.page("GET /", "/conflicts?tenant=default")
	o.page("GET /conflicts", "POST /checkout/*", "Waits for a turn", "POST /cart/{item}",
		"To lock the paths", "session.independent", `Exclusive: []string{"/cart", "/checkout"}`)

	o.api(`PUT /v1/tenants/blog {"hosts":["blog.test"]}`, 201, nil)
	o.logIn("admin:blog", "blog")
	o.page("GET /conflicts", "No recent conflicts")
	o.send("GET /conflicts?tenant=default", 403, "text/html")

	program.Close()
	if want := `POST /checkout/* over attribute \"cart\"`; !strings.Contains(log.String(), want) {
		t.Errorf("the program has logged %s, want %s", &log, want)
	}
}
