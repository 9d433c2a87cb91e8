//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// originAddressEnv makes the test binary serve an origin on an address, instead of running tests.
const originAddressEnv = "TEST_ORIGIN_ADDRESS"

// originPage returns the body for a URL, which differs at every offset.
func originPage(url string) []byte {
	var page bytes.Buffer
	for page.Len() < 16<<10 {
		fmt.Fprintln(&page, page.Len(), url)
	}
	return page.Bytes()
}

// serveOrigin pauses before each quarter of a body, so that a crash interrupts requests at every stage.
func serveOrigin(address string) error {
	return http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := originPage(r.RequestURI)
		w.Header().Set("Cache-Control", r.FormValue("control"))
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("X-Origin", address)
		if r.URL.Path == "/sized" {
			w.Header().Set("Content-Length", strconv.Itoa(len(page)))
		}
		for i := range 4 {
			time.Sleep(5 * time.Millisecond)
			_, _ = w.Write(page[i*len(page)/4 : (i+1)*len(page)/4])
			_ = http.NewResponseController(w).Flush() // a failure surfaces on the client side
		}
	}))
}

func startOriginProcess(t *testing.T, address string) *testcluster.Process {
	t.Helper()
	return startProgram(t, address, []string{originAddressEnv + "=" + address}, os.Args[0])
}

func TestKilledOriginFailsNoGet(t *testing.T) {
	t.Parallel()
	victim, survivor := testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	process := startOriginProcess(t, victim)
	startOriginProcess(t, survivor)
	n := startNodes(t, 1, "--origin", "http://"+victim+",http://"+survivor)[0]

	const clients, requests = 32, 1600
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: maxWait}
	defer client.CloseIdleConnections()
	var failed, fromVictim atomic.Int64
	loadgen.Workload{Clients: clients, Total: requests, Duration: 2 * maxWait, Do: func(_, i int) {
		url := fmt.Sprintf("/%s?control=%s&i=%d",
			[]string{"sized", "chunked"}[i%2], []string{"max-age=60", "no-store"}[i/2%2], i)
		response, err := client.Get("http://" + n.Proxy + url)
		var body []byte
		if err == nil {
			if response.Header.Get("X-Origin") == victim && fromVictim.Add(1) == requests/8 {
				process.Kill()
			}
			body, err = io.ReadAll(response.Body)
			response.Body.Close()
		}
		if err != nil || !bytes.Equal(body, originPage(url)) {
			failed.Add(1)
			t.Errorf("GET %s = %d bytes, %v: %.100s; want the page", url, len(body), err, body)
		}
	}}.Run(t.Context())
	metrics := send(t, http.MethodGet, "http://"+n.Admin+"/metrics", "", []int{http.StatusOK})
	t.Logf("%d of %d GETs failed; %d began on the killed origin", failed.Load(), requests, fromVictim.Load())
	for line := range strings.Lines(string(metrics.body)) {
		if strings.HasPrefix(line, "klatch_http_cache_origin_retries") {
			t.Log(strings.TrimSpace(line))
		}
	}
	testcluster.Eventually(t, func() error {
		if _, status, _ := n.command("status"); !strings.Contains(status, "origins are down: http://"+victim) {
			return fmt.Errorf("status = %s, want it to name the killed origin", status)
		}
		return nil
	})
}
