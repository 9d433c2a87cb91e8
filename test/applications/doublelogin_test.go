//go:build e2e

package applications

import (
	"net/http"
	"sync"
	"testing"
)

// TestScenariosOfDoubleLogin submits a guest's login twice, in the integrations that leave it to klatch to replace the
// cookie's secret. Whichever response the browser keeps, the user is logged in, and has one cart.
func TestScenariosOfDoubleLogin(t *testing.T) {
	for _, application := range []Application{Flask, FastAPI, Express, Go} {
		t.Run(application.Name, func(t *testing.T) {
			s := startSite(t, application, "non-sticky")
			request := "POST /login"
			if application.Name == Express.Name {
				request += "-in-place" // Passport calls regenerate
			}
			t.Run("InOrder", func(t *testing.T) { testDoubleLogin(t, s, request, false) })
			t.Run("Together", func(t *testing.T) { testDoubleLogin(t, s, request, true) })
		})
	}
}

func testDoubleLogin(t *testing.T, s *site, request string, together bool) {
	for kept := range 2 {
		guest := s.visit(t)
		guest.do("PUT /app?name=cart&value=tea")
		user := s.newUser()

		// Each click has the guest's cookie, and a jar of its own for its response.
		clicks := []browser{guest.clone().at(0), guest.clone().at(1)}
		pages := make([]page, len(clicks))
		var sending sync.WaitGroup
		for i, click := range clicks {
			sending.Go(func() { pages[i] = read(click.send(request, "password=secret&username="+user)) })
			if !together {
				sending.Wait()
			}
		}
		sending.Wait()
		for i := range clicks {
			pages[i].want(t, http.StatusOK)
			clicks[i].user = user
		}

		ann, other := clicks[kept], clicks[1-kept]
		for server := range s.servers {
			ann.at(server).wantValue("cart", "tea")
		}
		guest.wantLoggedOut()
		ann.do("PUT /app?name=cart&value=paid")
		other.do("PUT /app?name=a0") // a read could be served from an older version
		other.wantValue("cart", "paid")
		thief := ann.clone()
		ann.want(http.StatusOK, "POST /logout")
		thief.wantLoggedOut()
		other.wantLoggedOut()
	}
}
