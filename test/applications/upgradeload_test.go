//go:build e2e && linux

package applications

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
)

// group is some users of a site in TestUpgrade, who take turns. More of them log in than out, so sessions from each
// phase are used in all later phases.
type group struct {
	t         *testing.T
	site      *rollingSite
	customers []*customer // the first never logs out
	loggedOut []browser   // with the cookies from before the logout
}

// customer is a logged-in browser, and the writes that the site has acknowledged.
type customer struct {
	browser
	list  []string
	count int
}

// step takes the group's nth step. It may be called outside the test's goroutine.
func (g *group) step(n int) error {
	g.site.draining.RLock()
	defer g.site.draining.RUnlock()
	c := g.customers[rand.N(len(g.customers))]
	switch {
	case n%20 == 5:
		return g.count("logins", g.logIn())
	case n%40 == 15:
		return g.count("logouts", g.logOut())
	case n%10 == 7 && len(g.loggedOut) > 0:
		return g.count("replays", g.replay())
	case n%4 == 0:
		return g.count("writes", g.write(c))
	case n%4 == 2:
		return g.count("double clicks", g.doubleClick(c))
	default:
		return g.count("reads", g.verify(c, c.browser))
	}
}

// count counts a step if it has succeeded, and returns its error.
func (g *group) count(name string, err error) error {
	if err == nil {
		g.site.add(name, 1)
	}
	return err
}

// accept checks that a page was served as the customer's user, and counts it for its server.
func (g *group) accept(c *customer, p page) error {
	if p.status != http.StatusOK || p.User != c.user {
		return fmt.Errorf("%s, want 200 and the user %s", p.summary, c.user)
	}
	g.site.add("pages of "+p.Node, 1)
	return nil
}

func wantStatus(p page, status int) error {
	if p.status != status {
		return fmt.Errorf("%s, want status %d", p.summary, status)
	}
	return nil
}

func (g *group) logIn() error {
	b := g.site.browser(g.t)
	created := b.try("POST /app")
	b.user = fmt.Sprint(1 + g.site.add("names", 1)%999)
	login := b.tryLogin(b.user)
	g.customers = append(g.customers, &customer{browser: b})
	return cmp.Or(wantStatus(created, http.StatusCreated), wantStatus(login, http.StatusOK))
}

func (g *group) logOut() error {
	i := 1 + rand.N(len(g.customers)-1)
	c := g.customers[i]
	g.customers = slices.Delete(g.customers, i, i+1)
	if err := g.verify(c, c.browser); err != nil { // a lost session or write must not pass for a logout
		return err
	}
	g.loggedOut = append(g.loggedOut, c.clone())
	return wantStatus(c.try("POST /logout"), http.StatusOK)
}

// replay sends the cookies of a session that has been logged out.
func (g *group) replay() error {
	b := g.loggedOut[rand.N(len(g.loggedOut))]
	return wantStatus(b.clone().try("GET /app"), http.StatusNotFound)
}

// write appends to the list.
func (g *group) write(c *customer) error {
	value := fmt.Sprint("v", len(c.list))
	c.list = append(c.list, value)
	return g.accept(c, c.try("PUT /list?value="+value))
}

// doubleClick increments the count twice at once on a locked path, usually on both servers.
func (g *group) doubleClick(c *customer) error {
	const increment = "PUT /locked/app?name=count&add=1&sleep=10"
	pages := c.together(increment, increment)
	c.count += len(pages)
	// The responses may have left the older version in the cookie, so another write follows.
	last := c.try(fmt.Sprint("PUT /app?name=lastSeen&value=", c.count))
	return errors.Join(g.accept(c, pages[0]), g.accept(c, pages[1]), g.accept(c, last))
}

// verify reads the customer's session with a browser, and checks that it has each acknowledged write once.
func (g *group) verify(c *customer, b browser) error {
	p := b.try("GET /app?name=count")
	if err := g.accept(c, p); err != nil {
		return err
	}
	if !slices.Equal(p.List, c.list) || cmp.Or(p.Value, "0") != fmt.Sprint(c.count) {
		return fmt.Errorf("%s: got the list %v and the count %q, want %v and %d",
			p.summary, p.List, p.Value, c.list, c.count)
	}
	return nil
}
