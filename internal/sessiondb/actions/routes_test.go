package actions

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuietRoutesTakeNoTurns(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		query := query
		query.node = (s.owner() + 1) % 3
		s.teach(100, query)
		for range 4 {
			wantWaits(t, "at first", s.burst(query, query, query, query, query), 0, 0.25, 0.25, 0.25, 0.25)
		}
		mutation := query
		mutation.use = onCart
		before := s.calls.Load()
		for range 20 {
			wantWaits(t, "later", s.burst(mutation, query, query, query, query, query), 0, 0, 0, 0, 0, 0)
		}
		if calls := s.calls.Load() - before; calls != 0 {
			t.Errorf("calls to the owner = %d, want 0", calls)
		}

		s.teach(12, mutation)
		wantWaits(t, "after the route has changed", s.burst(mutation, mutation), 0, 0.25)
	})
}

func TestLongPollsStopDelayingForms(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.teach(2, cart)
		wantWaits(t, "at first", s.burst(poll, cart), 0, 2)
		s.burst(poll)
		wantWaits(t, "after two polls", s.burst(poll, cart, upload), 0, 0, 0)
		wantWaits(t, "of a poll beside a payment", s.burst(pay, poll), 0, 0)
		for _, want := range []float64{8, 8, 0, 0} {
			wantWaits(t, "of polls in two tabs", s.burst(poll, poll), 0, want)
		}
	})
}

func TestRandomPathsAreLearnedByTheirShape(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		sockJS := func(word string) []time.Duration {
			receive := post{path: "/ws/123/" + word + "/xhr", takes: 25 * time.Second}
			send := post{path: "/ws/123/" + word + "/xhr_send"}
			s.burst(receive, send)
			return s.burst(receive, send)
		}
		for _, word := range []string{"abacus", "banana", "cinema", "domino"} {
			sockJS(word)
		}
		wantWaits(t, "of a new connection",
			s.burst(post{path: "/ws/7/enigma/xhr", takes: 25 * time.Second}, post{path: "/ws/7/enigma/xhr_send"}), 0, 0)
		other := post{path: "/ws/7/enigma/pay", takes: time.Second, use: onCart}
		wantWaits(t, "of another shape", s.burst(other, other), 0, 1)
	})
}

func TestSlugsAreLearnedFromTheirSiblings(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		slugs := 0
		round := func(p post, count int) []time.Duration {
			posts := slices.Repeat([]post{p}, count)
			for i := range posts {
				slugs++
				posts[i].path += strings.Repeat("-tea", slugs)
			}
			return s.burst(posts...)
		}
		stock := post{path: "/api/stock/green", takes: quarter}
		for range 4 {
			round(stock, 4)
		}
		wantWaits(t, "of queries", round(stock, 4), 0, 0, 0, 0)

		slugs = 0
		add := post{path: "/cart/green", takes: 3 * time.Second, use: onCart}
		for range 4 {
			round(add, 2)
		}
		wantWaits(t, "of slow additions", round(add, 2), 0, 3)
	})
}

func TestCallToTheSameRouteStopsWaiting(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		for i, want := range []float64{8, 8, 0, 0} {
			outer := s.action("/rpc")
			s.nodes[0].Take(t.Context(), outer, ann, false)
			wantWaits(t, fmt.Sprint("in request ", i), s.burst(post{path: "/rpc"}), want)
			s.nodes[0].Changed(outer, Change{Use: onCart, Version: 1, Last: true})
			synctest.Wait()
		}
	})
}

func TestSkewedCountsDelayOthersOnlyBriefly(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		skew := func(p post) {
			p.use = onCart
			s.teach(40, p)
		}
		skew(query)
		wantWaits(t, "of queries", s.burst(query, query, query, query, query), 0, 0.25, 0.5, 0.5, 0.5)
		for _, want := range []float64{8, 8, 0, 0} {
			skew(poll)
			wantWaits(t, "of a form beside a poll", s.burst(poll, cart), 0, want)
		}
	})
}

func TestRouteThatNeverChangesASessionStopsAsking(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		query := post{path: "/graphql", node: (s.owner() + 1) % 3}
		s.teach(idleAfter, query)
		before := s.calls.Load()
		if s.teach(10, query); s.calls.Load() != before {
			t.Errorf("calls to the owner = %d, want 0", s.calls.Load()-before)
		}
	})
}

func TestSlowQueueStaysInTurn(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		slow := post{path: "/files", takes: 2100 * time.Millisecond, use: onCart}
		waits := s.burst(slices.Repeat([]post{slow}, 6)...)
		slices.Sort(waits)
		wantWaits(t, "", waits, 0, 2.1, 4.2, 6.3, 8.4, 10.5)
	})
}

func TestLinksTakeTurnsAndPagesDoNot(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.teach(1, pay)
		link := func(path, pattern string) post {
			return post{path: "GET " + path, pattern: pattern, takes: quarter, use: onCart}
		}
		page := func(path string) post { return post{path: "GET " + path, takes: quarter} }
		add := link("/shop/all?add=tea", "/shop/all")
		wantWaits(t, "at first", s.burst(add, add), 0, 0)
		wantWaits(t, "of a known link", s.burst(add, link("/shop/all?add=milk", "/shop/all")), 0, 0.25)
		wantWaits(t, "behind a payment", s.burst(pay, add, page("/shop/all"), page("/shop/all?sort=name"),
			page("/shop/about?add=1")), 0, 5, 0, 0, 0)

		s.burst(link("/add/tea", "/add/:item"), link("/item/tea/add", "/item/{name}/add"), link("/all/tea", "/all/*"))
		wantWaits(t, "of new slugs", s.burst(pay, link("/add/milk", "/add/:item"), page("/item/milk/add"),
			page("/item/tea/show"), page("/all/milk")), 0, 5, 5.25, 0, 0)
	})
}

func TestPageThatOnceLookedLikeALinkStopsWaiting(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.teach(1, pay)
		s.burst(post{path: "GET /product/old", pattern: "/product/:slug", use: onCart})
		for i := range 4 {
			s.burst(post{path: "GET /product/tea" + strings.Repeat("-tea", i), use: onCart, shows: true})
			s.burst(post{path: "GET /product/old", use: onCart, shows: true})
		}
		wantWaits(t, "", s.burst(pay, post{path: "GET /product/old"}, post{path: "GET /product/milk"}), 0, 0, 0)
	})
}

func TestOneInvalidUploadKeepsTheOthersInTurn(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.teach(5, upload)
		invalid := upload
		invalid.use = Use{}
		wantWaits(t, "", s.burst(invalid, upload, invalid, upload, upload), 0, 0.25, 0.5, 0.75, 1)
	})
}

func TestInvalidFormsKeepTheNextDoubleClickInTurn(t *testing.T) {
	for _, valid := range []int{0, 1} {
		for _, invalid := range []int{0, 1, 2, quietScore, 100} {
			onSite(t, func(t *testing.T, s *site) {
				s.teach(valid, upload)
				s.teach(invalid, post{path: upload.path})
				when := fmt.Sprintf("after %d valid and %d invalid forms", valid, invalid)
				wantWaits(t, when, s.burst(upload, upload), 0, 0.25)
			})
		}
	}
}

func TestNewRouteAmongQueriesWaitsOnlyForItself(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.teach(1, pay)
		for i := range quietScore {
			s.burst(post{path: "/api/stock" + strings.Repeat("-tea", i)})
		}
		order := post{path: "/api/order", takes: quarter}
		wantWaits(t, "at first", s.burst(pay, order, order), 0, 0, 0.25)
		order.use = onCart
		s.burst(order)
		wantWaits(t, "after a change", s.burst(pay, order), 0, 5)
	})
}

func TestDoubleClicksOnOneFormStayInTurn(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		repeated := upload
		repeated.use = Use{}
		for range 3 {
			wantWaits(t, "", s.burst(upload, repeated, upload, repeated, upload, repeated), 0, 0.25, 0.5, 0.75, 1, 1.25)
		}
	})
}

func TestCallToOwnServerStopsWaitingUntilARaceIsLost(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		node := s.nodes[0]
		nested := func(loses bool) []time.Duration {
			outer := s.action("/order")
			node.Take(t.Context(), outer, ann, false)
			waited := s.serve(cart)
			if loses {
				node.Lost(outer, "cart")
			} else {
				node.Changed(outer, Change{Use: onCart, Version: 1, Last: true})
			}
			node.Return(outer, "")
			synctest.Wait()
			return []time.Duration{waited}
		}
		for i, want := range []float64{2, 8, 8, 0, 0, 0} {
			wantWaits(t, fmt.Sprint("in request ", i), nested(i == 5), want)
		}
		wantWaits(t, "after a lost race", nested(false), 8)
	})
}

func TestActionsOnDifferentAttributes(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		var widgets []post
		for _, name := range []string{"clock", "news", "weather", "mail"} {
			widgets = append(widgets, post{path: "/widget", takes: quarter, use: Use{Writes: AttributesOf(name)}})
		}
		wantWaits(t, "of a new route", s.burst(widgets...), 0, 0.25, 0.25, 0.25)
		wantWaits(t, "of one route", s.burst(widgets...), 0, 0, 0, 0)

		for i := range widgets {
			widgets[i].path, widgets[i].use.Reads = "/update", widgets[i].use.Writes
		}
		for range 6 {
			s.burst(widgets...)
		}
		wantWaits(t, "of widgets that read their attribute", s.burst(widgets...), 0, 0, 0, 0)
		s.nodes[0].Lost(s.action("/update"), "clock")
		wantWaits(t, "of a double click after a lost race", s.burst(widgets[0], widgets[0]), 0, 0.25)

		report := post{path: "/report", takes: 5 * time.Second, use: updates("report")}
		language, logout := post{path: "/language", use: updates("language")}, post{path: "/logout"}
		wantWaits(t, "of new routes", s.burst(report, language, logout), 0, 2, 2)
		s.burst(logout)
		wantWaits(t, "of known routes", s.burst(report, language, logout), 0, 0, 0)
		wantWaits(t, "of a route that may conflict", s.burst(report, post{path: "/new"}), 0, 5)
		s.nodes[0].Lost(s.action(report.path), "language")
		wantWaits(t, "after a lost race", s.burst(report, language), 0, 5)
	})
}

func TestLostRaceMakesAQuietRouteTakeTurns(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.burst(slices.Repeat([]post{query}, 20)...)
		wantWaits(t, "before the race", s.burst(query, query), 0, 0)
		s.nodes[0].Lost(s.action(query.path), "cart")
		mutation := query
		mutation.use = onCart
		wantWaits(t, "after the race", s.burst(mutation, mutation), 0, 0.25)
		s.burst(slices.Repeat([]post{query}, 20)...)
		wantWaits(t, "later", s.burst(query, query), 0, 0)
	})
}
