//go:build e2e

package deploy

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// shop is a stack that testShop runs on.
type shop struct {
	variables []string
	setPrice  string // if the shop caches its prices: the service and the command that change one, as in its README
}

var shops = map[string]shop{
	"Tomcat":  {},
	"TLS":     {variables: []string{withTLS}},
	"Express": {variables: []string{"APP=examples/express"}, setPrice: "app node set-price.js"},
	"Django":  {variables: []string{"APP=examples/django"}, setPrice: "app /opt/venv/bin/python set_price.py"},
}

// testShop follows docs/operations/docker.md#quick-start in Chromium. Ann has a laptop on the sticky port, and a phone
// on the other one. No page may fail, and each must show her login and her whole cart.
func testShop(t *testing.T, p *project, s shop) {
	p.setenv(s.variables...)
	p.buildShop()
	p.up()
	w := p.welcome()
	if got, want := w.tls != nil, slices.Contains(s.variables, withTLS); got != want {
		t.Fatalf("the startup message names a CA = %t, want %t", got, want)
	}
	p.checkQuietStart()
	p.checkApplicationSecrets(w)
	p.awaitNodes(3)
	w.wantSessions(t, w.console+"/v1/sessions", w.adminToken, 0) // despite all health checks
	if s.setPrice != "" {
		p.checkPrices(w, s.setPrice)
	}

	chromium := startChromium(t)
	laptop := logIn(t, chromium, w.sticky, "ann")
	phone := logIn(t, chromium, w.roundRobin, "ann")
	bob := logIn(t, chromium, w.roundRobin, "bob")
	w.wantSessions(t, w.api+"/v1/users/ann/sessions", w.appToken, 2)
	if _, err := w.get(w.api+"/v1/users/ann/sessions", "wrong"); err == nil {
		t.Error("the published API accepts a wrong token")
	}
	keepShopping := func(servers int) {
		t.Helper()
		laptop.addTea()
		phone.addTea()
		phone.awaitServers(servers)
		laptop.awaitServers(1)
	}
	keepShopping(2)

	p.killContainers(docker(t, "inspect", "--format", "{{.Id}}", laptop.reload().Server))
	keepShopping(1)
	p.kill("klatch2")
	keepShopping(1)
	p.up("--scale", "app=3", "--scale", "klatch-extra=2")
	p.awaitNodes(5)
	keepShopping(3)
	orderDuring(t, w, func() { p.up("--scale", "app=1", "--scale", "klatch-extra=0") })
	keepShopping(1)
	p.awaitNodes(3)

	if got := laptop.reload().Devices; got != 2 {
		t.Errorf("Ann has %d devices, want 2", got)
	}
	laptop.want = account{}
	phone.want = account{}
	laptop.click("#logout-everywhere")
	phone.reload()
	bob.reload()
	w.wantSessions(t, w.api+"/v1/users/ann/sessions", w.appToken, 0)
	p.checkLogsOmitSecrets()
}

// orderDuring has customers order tea without a pause while change runs. HAProxy cannot repeat a POST, so none may
// reach a server that is about to close its connections.
func orderDuring(t *testing.T, w welcome, change func()) {
	var customers sync.WaitGroup
	defer customers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for i, address := range slices.Repeat([]string{w.sticky, w.roundRobin}, 6) {
		b := newBrowser()
		b.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		b.Transport = &http.Transport{DisableKeepAlives: i < 6}
		page, err := body(b.Get(address))
		check(t, err)
		form := url.Values{"item": {"tea"}}
		if token := regexp.MustCompile(`"(csrfmiddlewaretoken)" value="(\w+)"`).FindStringSubmatch(page); token != nil {
			form.Set(token[1], token[2])
		}
		customers.Go(func() {
			defer b.CloseIdleConnections()
			if err := b.keepOrdering(ctx, address, form); err != nil {
				t.Errorf("customer %d of %s: %v", i, address, err)
			}
		})
	}
	change()
}

// keepOrdering submits form until ctx is done, and then checks that the cart has each order once.
func (b *browser) keepOrdering(ctx context.Context, address string, form url.Values) error {
	orders := 0
	for ctx.Err() == nil {
		orders++
		response, err := b.PostForm(address+"/cart/add", form)
		if err != nil {
			return fmt.Errorf("order %d: %w", orders, err)
		}
		if _, err := body(response, nil); response.StatusCode != http.StatusFound {
			return fmt.Errorf("order %d was not redirected: %v", orders, err)
		}
	}
	page, err := body(b.Get(address))
	if err != nil {
		return err
	}
	got := regexp.MustCompile(`id="cart-count"[^>]*>\d+`).FindString(page)
	if !strings.HasSuffix(got, fmt.Sprint(">", orders)) {
		return fmt.Errorf("the page has %s, want %d items", got, orders)
	}
	return nil
}

// buildShop updates the shop's image if an earlier run has left one. Otherwise, up must build it.
func (p *project) buildShop() {
	for image := range strings.FieldsSeq(p.compose("config", "--images", "app")) {
		if image != p.image && exec.Command("docker", "image", "inspect", image).Run() == nil {
			p.compose("build", "app")
		}
	}
}

// checkApplicationSecrets checks that the application gets only its token and, with TLS, the CA certificate.
func (p *project) checkApplicationSecrets(w welcome) {
	p.t.Helper()
	mounts := docker(p.t, "inspect", "--format", "{{range .Mounts}}{{.Destination}} {{end}}", p.container("app"))
	want := []string{"app_token"}
	if w.tls != nil {
		want = append(want, "ca.pem")
	}
	got := slices.Sorted(maps.Keys(p.files("app", "/run/klatch")))
	if mounts != "/run/klatch" || !slices.Equal(got, want) {
		p.t.Errorf("the application mounts %s with %v, want /run/klatch with %v", mounts, got, want)
	}
}

// awaitNodes waits until the cluster has the given number of members, and any one of them may fail.
func (p *project) awaitNodes(want int) {
	p.t.Helper()
	p.awaitReplicated()
	eventually(p.t, func() error {
		if got, err := p.exec("klatch1 /klatch members"); err != nil || strings.Count(got, " ready ") != want {
			return fmt.Errorf("klatch members = %s, %v; want %d nodes", got, err, want)
		}
		return nil
	})
}

// testOwnImage runs an application whose only page starts a session. The health checks must not start any.
func testOwnImage(t *testing.T, p *project) {
	image := "example.com/own:" + uniqueName()
	p.compose("build", "app")
	docker(t, "build", "--tag", image, "testdata/own")
	t.Cleanup(func() { docker(t, "image", "rm", "--force", image) })
	p.setenv("APP=" + image)
	p.up()
	w := p.welcome()

	user := newBrowser()
	for address, want := range map[string]int{w.roundRobin: 2, w.sticky: 1} {
		eventually(t, func() error {
			servers := map[string]bool{}
			for range 6 {
				server, err := body(user.Get(address))
				check(t, err)
				servers[server] = true
			}
			if len(servers) != want {
				return fmt.Errorf("%s is served by %v, want %d servers", address, servers, want)
			}
			return nil
		})
	}
	w.wantSessions(t, w.console+"/v1/sessions", w.adminToken, 1)
}
