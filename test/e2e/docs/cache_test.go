//go:build e2e && linux

package docs

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// verifyOwnCache runs a quick start's blocks that start two instances and request reports. The application has the
// routes of a [recipe], on klatch's own cache.
func (p *page) verifyOwnCache() {
	commands := strings.Split(strings.TrimSpace(p.next("sh")), "\n")
	for i, address := range instances {
		p.address = address
		p.run(commands[i])
	}
	p.address = instances[0]
	got := p.run(p.next("sh"))
	if got[0] != got[1] || got[1] == got[3] {
		p.Errorf("the commands printed %q, want the same report twice, and a new one after DELETE", got)
	}
	for _, instance := range instances {
		cached, err := report(http.MethodGet, instance, "sales")
		check(p.T, err)
		if strings.TrimSpace(cached) != got[3] {
			p.Errorf("%s has the report %q, want %q", instance, cached, got[3])
		}
	}
	for range 50 {
		check(p.T, evictAcross("tea"))
	}
}

// What the Node.js code in docs/frameworks/express.md takes for granted. Each row that is loaded has a new serial
// number.
const (
	cacheGuidePrelude = `
import { KlatchStore } from "connect-klatch";
import express from "express";

const store = new KlatchStore({ application: "shop" });
const app = express();
let serial = 0;
const db = {
  product: async (id) => ({ id, category: id === 7 ? "tea" : "cake", serial: ++serial }),
  products: (ids) => Promise.all(ids.map(db.product)),
  updateProduct: async () => {},
};
`
	cacheGuideRoute = `
app.post("/cart", async (req, res) => {
  %s
  res.json([...cart.values()].map((product) => product.serial));
});
app.listen(8080, "127.0.0.1");
`
)

func TestCacheGuide(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/frameworks/express.md")
	p.blocks = p.section("Cache")
	p.sh("export PATH=$PWD/bin:$PATH")
	p.serve("klatch serve")
	p.enter("app")
	p.sh(fmt.Sprintf("mkdir node_modules && ln -s '%s/clients/node' node_modules/connect-klatch", p.root))
	p.sh("ln -s connect-klatch/node_modules/express node_modules")
	program := p.next("js")
	p.write("app.mjs", cacheGuidePrelude+program+fmt.Sprintf(cacheGuideRoute, p.next("js")))
	p.serve("node app.mjs")
	wantSerial := func(id, want int) {
		t.Helper()
		got := p.sh(fmt.Sprintf("curl -fsS http://%s/products/%d", p.address, id))
		p.wantContains(got, fmt.Sprintf(`"serial":%d}`, want))
	}
	wantSerial(7, 1)
	wantSerial(7, 1)
	p.sh("curl -fsS -X PUT http://127.0.0.1:8080/products/7")
	wantSerial(7, 2)
	p.run("curl -fsS -X POST http://127.0.0.1:8080/cart # [2,3]") // loads only 8, and then invalidates both
	wantSerial(7, 4)
	wantSerial(8, 5)

	p.next("ts") // clients/node/test/libraries/keyv.test.js runs this, and the block with writeOnly
	p.next("js")

	imports, _, _ := strings.Cut(program, "\n")
	p.write("test.mjs", imports+"\n"+p.section("Tests")[3].text+`
const cache = caches.create("products");
console.log(await cache.get(7, () => "old"), await cache.get(7, () => "new"));
await cache.invalidate(7);
`)
	p.run("node test.mjs # old new")

	p.verifyPythonCaches()

	p.blocks = p.sectionOf("docs/topics/cache.md", "Purging and monitoring")[:1]
	byTag, all, _ := strings.Cut(p.next("sh"), "\n")
	p.run(byTag)
	wantSerial(7, 6)
	wantSerial(8, 5)
	p.run(all)
	wantSerial(8, 7)
}

// What the Python code in docs/frameworks takes for granted.
const pythonGuidePrelude = `
from types import SimpleNamespace

SECRET_KEY = "secret"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}


class db:
    prices = {7: 1, 8: 1}
    product = lambda id: SimpleNamespace(id=id, category="tea", price=db.prices[id])
    products = lambda ids: map(db.product, ids)
    set_price = prices.__setitem__
    import_catalog = prices.update
`

// verifyPythonCaches runs the manual's blocks for Django, with a node and without one, and then the block for scripts.
func (p *page) verifyPythonCaches() {
	const (
		configure = `
from django.conf import settings
settings.configure(SECRET_KEY=SECRET_KEY, DATABASES=DATABASES, CACHES=CACHES, INSTALLED_APPS=INSTALLED_APPS)
`
		// A price that changes without an invalidation shows that the value is cached.
		change = `
product(7)
db.set_price(7, 2)
print(product(7).price, end=" ")
change_price(7, 3)
print(product(7).price, end=" ")
`
		replace = "replace_catalog({7: 4})\nprint(product(7).price)\n"
	)
	run := func(environment, program, want string) {
		p.Helper()
		p.write("guide.py", pythonGuidePrelude+program)
		p.run(fmt.Sprintf("%s PYTHONPATH='%s/clients/python' '%[2]s/bin/python/bin/python' -B guide.py # %[3]s",
			environment, p.root, want))
	}
	const django = "docs/frameworks/django.md"
	p.blocks = slices.Concat(p.sectionOf(django, "Cache")[:2], p.sectionOf(django, "Tests")[3:],
		p.sectionOf("docs/frameworks/python.md", "Cache")[:1])
	backend, views, inMemory := "INSTALLED_APPS = []\n"+p.next("python"), p.next("python"), p.next("python")
	run("", backend+configure+views+change+replace, "1 3 4")
	run("KLATCH_NODES=http://127.0.0.1:1", backend+inMemory+configure+views+change+replace, "1 3 4")
	// Another name keeps these values apart from those of the Node.js application.
	script := p.replace(p.next("python"), `"shop"`, `"script"`)
	run("", script+change+"print(*[row.price for row in cart([7, 8]).values()])\n", "1 3 3 1")
}
