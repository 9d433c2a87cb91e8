package aging

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"time"

	"klatch"
	"klatch/internal/testkit/payload"
)

const (
	regularsPerSite = 4
	// The crawler's sessions are few and large, which takes less CPU time. With their whole lifetime, those that it
	// starts through the API would fill the store.
	crawlerBytesPerDay = 64_000 // on each site
	// tagsPerDay is enough for a compaction of the purge generations about every week.
	tagsPerDay = 512
)

// traffic sends the requests of each round, to random nodes.
type traffic struct {
	cluster *cluster
	meter   *meter
	random  *rand.Rand
	sites   []*site
	round   int
}

// site is an application with its visitors.
type site struct {
	name string
	application
	regulars [regularsPerSite]browser
	guest    browser
}

var tomcat = apiApplication{listener: "shop"}

func newTraffic(c *cluster, m *meter) *traffic {
	return &traffic{cluster: c, meter: m, random: rand.New(rand.NewPCG(1, 1)), sites: []*site{
		{name: "Go", application: goApplication{}},
		{name: "Django", application: apiApplication{readQuery: "?passive"}},
		{name: "Tomcat", application: tomcat},
	}}
}

func (tr *traffic) runRound() {
	for _, s := range tr.sites {
		tr.serveRegulars(s)
		tr.serveGuest(s)
	}
	for _, s := range tr.sites {
		tr.visit(s, "crawl", new(browser), page{token: tr.newToken(crawlerBytesPerDay / roundsPerDay())})
	}
	tr.meter.measureBatch("Tomcat listener", func() (int, error) { return tomcat.poll(tr.anyNode()) })
	tr.useCache()
	tr.useApplicationCache()
	tr.round++
}

// serveRegulars has each regular user save the session. Every evening, one logs out, and one loses the cookie. The
// others keep their sessions to the end.
func (tr *traffic) serveRegulars(s *site) {
	for i := range s.regulars {
		b := &s.regulars[i]
		if b.cookie == "" {
			tr.openForm(s, b)
			tr.visit(s, "login", b, page{login: fmt.Sprintf("%s-regular-%d", s.name, i)})
		}
		tr.visit(s, "save", b, page{token: tr.newToken(100)})
	}
	if (tr.round+1)%roundsPerDay() == 0 {
		tr.visit(s, "logout", &s.regulars[0], page{logout: true})
		s.regulars[0] = browser{}
		s.regulars[1] = browser{}
	}
}

// serveGuest plays the day's new user, who opens the form and reads another page. Hours later, the user submits the
// form, and never returns.
func (tr *traffic) serveGuest(s *site) {
	switch tr.round % roundsPerDay() {
	case 0:
		s.guest = browser{}
		tr.openForm(s, &s.guest)
		tr.visit(s, "read", &s.guest, page{})
	case 1:
		tr.visit(s, "login", &s.guest, page{login: fmt.Sprintf("%s-guest-%03d", s.name, tr.round)})
	}
}

// openForm starts the session that the login form needs for its CSRF token.
func (tr *traffic) openForm(s *site, b *browser) {
	tr.visit(s, "login form", b, page{token: tr.newToken(16)})
}

func (tr *traffic) visit(s *site, operation string, b *browser, p page) {
	tr.meter.measure(s.name+" "+operation, func() error { return s.serve(tr.anyNode(), b, p) })
	b.user = cmp.Or(p.login, b.user)
	b.token = cmp.Or(p.token, b.token)
}

func newPrices(n *klatch.Node) *klatch.Cache[int, int] {
	load := func(_ context.Context, product int) (int, error) { return product, nil }
	return klatch.NewCache(n, "prices", load, klatch.CacheOptions[int, int]{
		TTL: time.Hour, MaxEntries: 100,
		Tags: func(product, _ int) []string { return []string{tagOf(product)} },
	})
}

func tagOf(product int) string { return fmt.Sprintf("p%05d", product) }

// useCache reads and invalidates keys and tags that no earlier round has used.
func (tr *traffic) useCache() {
	ctx := context.Background()
	tagsPerRound := tagsPerDay / roundsPerDay()
	first := tr.round * tagsPerRound
	// After a jump, each node's first miss also reads the purge generations.
	for i, operation := range []string{"first cache miss", "cache miss"} {
		for _, m := range tr.cluster.members {
			tr.meter.measure(operation, func() error {
				_, err := m.prices.Get(ctx, first+i)
				return err
			})
		}
	}
	var tags []string
	for i := range tagsPerRound {
		tags = append(tags, tagOf(first+i))
	}
	tr.meter.measure("cache invalidation", func() error {
		prices := tr.anyNode().prices
		return cmp.Or(prices.Invalidate(ctx, first), prices.InvalidateTag(ctx, tags...))
	})
}

func (tr *traffic) anyNode() *member {
	return tr.cluster.members[tr.random.IntN(len(tr.cluster.members))]
}

// newToken returns a text that does not compress to less than size bytes.
func (tr *traffic) newToken(size int) string {
	return base64.RawURLEncoding.EncodeToString(payload.Random(tr.random.Uint64(), size))
}
