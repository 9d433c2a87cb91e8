// Package examples tests the example programs. Each one runs as a subprocess and is driven by an HTTP client with a
// cookie jar.
package examples

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

func TestExamples(t *testing.T) {
	testkit.Integration(t)
	binary, addresses := build(t)
	for name, use := range map[string]func(*testing.T, string){
		"counter": useCounter, "login": useLogin, "cart": useCart, "chi": useChi, "scs": useSCS, "gorilla": useGorilla,
		"house": useHouse, "prices": usePrices,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start(t, binary, name, addresses[name])
			use(t, "http://"+addresses[name])
		})
	}
}

func useCounter(t *testing.T, site string) {
	ann, bob := newBrowser(t), newBrowser(t)
	ann.get(site, "visit 1")
	ann.get(site, "visit 2")
	bob.get(site, "visit 1")
}

func usePrices(t *testing.T, site string) {
	ann := newBrowser(t)
	for _, cents := range []string{"250", "300"} {
		request, err := http.NewRequest(http.MethodPut, site+"/tea?cents="+cents, nil)
		if err != nil {
			t.Fatal(err)
		}
		response, err := ann.client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		ann.get(site+"/tea", cents+" cents")
		ann.get(site+"/tea", cents+" cents")
	}
}

func useLogin(t *testing.T, site string) {
	phone, laptop := newBrowser(t), newBrowser(t)
	phone.post(site+"/login", "name=ann&password=wrong", "Wrong name or password")
	phone.post(site+"/login", "name=bob&password=", "Wrong name or password")
	for _, browser := range []*browser{phone, laptop} {
		browser.post(site+"/login", "name=ann&password=correct+horse", "Welcome back!")
		if page := browser.get(site, "Hello ann"); strings.Contains(page, "Welcome") {
			t.Error("flash message shown twice, want once")
		}
	}

	forged, err := http.NewRequest(http.MethodPost, site+"/logout", nil)
	if err != nil {
		t.Fatal(err)
	}
	forged.Header.Set("Sec-Fetch-Site", "cross-site")
	response, err := phone.client.Do(forged)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusForbidden {
		t.Errorf("cross-site POST /logout = %s, want 403", response.Status)
	}
	phone.get(site, "Hello ann")

	phone.post(site+"/logout", "", "Log in")
	laptop.get(site, "Hello ann")
	phone.post(site+"/login", "name=ann&password=correct+horse", "Hello ann")
	phone.post(site+"/logout-everywhere", "", "Log in")
	laptop.get(site, "Log in")
}

func useCart(t *testing.T, site string) {
	ann := newBrowser(t)
	ann.post(site, "product=Tea", "Tea: 1")
	var tabs sync.WaitGroup
	for range 20 {
		tabs.Go(func() { ann.post(site, "product=Tea", "Tea: ") })
	}
	tabs.Wait()
	ann.get(site, "Tea: 21")
	ann.post(site, "product=Milk+%26+sugar", "Milk &amp; sugar: 1")
	ann.post(site, "product=Gold", "We do not have this product")

	var orders sync.Map
	for range 5 {
		tabs.Go(func() { orders.Store(ann.post(site+"/order", "", "Ordered: "), true) })
	}
	tabs.Wait()
	if _, ok := orders.Load("Ordered: 22\n"); !ok {
		t.Error("no concurrent checkout ordered all 22 items, want one")
	}
	ann.post(site+"/order", "", "Ordered: 0")
}

func useChi(t *testing.T, site string) {
	ann := newBrowser(t)
	ann.get(site+"/news", `This is news. Your last page was "".`)
	ann.get(site+"/sport", `This is sport. Your last page was "news".`)
	ann.get(site+"/readyz", "")
}

func useSCS(t *testing.T, site string) {
	ann := newBrowser(t)
	ann.get(site+"/put", "")
	ann.get(site+"/get", "Hello from a session!")
}

func useGorilla(t *testing.T, site string) {
	ann := newBrowser(t)
	ann.get(site, "visit 1")
	ann.get(site, "visit 2")
}

func useHouse(t *testing.T, site string) {
	ann := newBrowser(t)
	ann.get(site, "The House")
	ann.get(site+"/chips", `"issued":0`)
	ann.post(site+"/play", "do=hit&oid=1", "Your session has expired.")
}

// build compiles all examples into one binary, because linking dominates the test's run time. The binary's first
// argument selects the example. Each example listens on a free port instead of :8080.
func build(t *testing.T) (binary string, addresses map[string]string) {
	t.Helper()
	sources, err := filepath.Glob("*/main.go")
	if err != nil || len(sources) == 0 {
		t.Fatalf("found %d examples, %v", len(sources), err)
	}
	directory, here := t.TempDir(), workingDirectory(t)
	replaced, addresses := map[string]string{}, map[string]string{}
	replace := func(source, text string) {
		file := filepath.Join(directory, strings.ReplaceAll(source, "/", "-"))
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		replaced[filepath.Join(here, source)] = file
	}
	var imports, cases string
	for _, source := range sources {
		name := filepath.Dir(source)
		if name == "shop" { // it has its own tests
			continue
		}
		addresses[name] = testkit.ReserveAddress(t)
		text, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		rewrite := strings.NewReplacer(
			"package main", "package "+name, "func main()", "func Main()", ":8080", addresses[name])
		replace(source, rewrite.Replace(string(text)))
		imports += fmt.Sprintf("import %q\n", "klatch/examples/"+name)
		cases += fmt.Sprintf("case %q: %s.Main()\n", name, name)
	}
	replace("all/main.go",
		"package main\nimport \"os\"\n"+imports+"func main() {\nswitch os.Args[1] {\n"+cases+"}\n}\n")
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		t.Fatal(err)
	}
	replace("overlay.json", string(overlay))

	binary = filepath.Join(directory, "all")
	command := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags", "-s -w",
		"-overlay", filepath.Join(directory, "overlay.json"), "-o", binary, "./all")
	command.Env = append(os.Environ(), "CGO_ENABLED=0") // as in make build, to share the build cache
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	return binary, addresses
}

func workingDirectory(t *testing.T) string {
	t.Helper()
	directory, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	return directory
}

// start runs an example in its own directory until the test ends.
func start(t *testing.T, binary, name, address string) {
	t.Helper()
	command := exec.Command(binary, name)
	command.Dir = t.TempDir()
	command.Env = append(os.Environ(), "SESSION_KEY=0123456789abcdef0123456789abcdef")
	process := testcluster.Start(t, command)
	if name == "chi" { // this example shuts down gracefully
		t.Cleanup(process.Stop)
	}
	process.WaitListening(address)
}

type browser struct {
	t      *testing.T
	client http.Client
}

func newBrowser(t *testing.T) *browser {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &browser{t: t, client: http.Client{Jar: jar, Timeout: 30 * time.Second}}
}

// get fetches a page and returns its body. It fails the test unless the body contains want.
func (b *browser) get(address, want string) string {
	b.t.Helper()
	response, err := b.client.Get(address)
	return b.expect(response, err, want)
}

// post submits a form and returns the resulting page. It fails the test unless the page contains want.
func (b *browser) post(address, form, want string) string {
	b.t.Helper()
	response, err := b.client.Post(address, "application/x-www-form-urlencoded", strings.NewReader(form))
	return b.expect(response, err, want)
}

func (b *browser) expect(response *http.Response, err error, want string) string {
	b.t.Helper()
	if err != nil {
		b.t.Error(err)
		return ""
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil || !strings.Contains(string(page), want) {
		b.t.Errorf("%s %s: got %q, %v, want %q", response.Request.Method, response.Request.URL, page, err, want)
	}
	return string(page)
}
