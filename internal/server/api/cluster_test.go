package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestClusterEndpoints(t *testing.T) {
	r := newRig(t)
	a := r.expect(http.StatusOK, http.MethodGet, "/v1/cluster", "")
	for _, want := range []string{`"name":"n1"`, `"state":"ready"`, `"state":"vanished"`} {
		if !strings.Contains(a.text, want) {
			t.Errorf("GET /v1/cluster = %s, want it to contain %s", a.text, want)
		}
	}
	r.expect(http.StatusOK, http.MethodPost, "/v1/cluster/join", `{"addresses":["127.0.0.1:1"]}`)
	r.expect(http.StatusAccepted, http.MethodPost, "/v1/cluster/drain", "")
	if !<-r.node.drained {
		t.Error("drain did not wait for the balancers")
	}
	r.expect(http.StatusAccepted, http.MethodPost, "/v1/cluster/drain?now=true", "")
	if <-r.node.drained {
		t.Error("drain?now=true waited for the balancers")
	}
}

func TestPurgeScopesInvalidatesEarlierFetches(t *testing.T) {
	r := newRig(t)
	before := r.expect(http.StatusOK, http.MethodGet, "/v1/stamps", "").body["epoch"]
	object := fmt.Sprintf("/v1/stamps?fetched=%v&scope=url:/a&scope=tag:red", before)
	alive := func(path string) any { return r.expect(http.StatusOK, http.MethodGet, path, "").body["alive"] }
	if alive(object) != true {
		t.Error("the object is invalid before the purge")
	}
	receipt := r.expect(http.StatusOK, http.MethodPost, "/v1/stamps", `{"scopes":["tag:red"]}`)
	want := `{"epoch":"1","acknowledged":["n1"],"unconfirmed":[],"bound":"3s"}`
	if strings.TrimSpace(receipt.text) != want {
		t.Errorf("receipt %s, want %s", receipt.text, want)
	}
	if alive(object) != false || alive("/v1/stamps?fetched=1&scope=tag:red") != true ||
		alive("/v1/stamps?fetched=0&scope=tag:blue") != true {
		t.Error("the purge invalidated the wrong objects")
	}
	r.expect(http.StatusOK, http.MethodPost, "/v1/stamps", `{"all":true}`)
	if alive("/v1/stamps?fetched=1&scope=tag:blue") != false {
		t.Error("purging everything did not invalidate the object")
	}
}

func TestPublicListenerOmitsAdminEndpoints(t *testing.T) {
	r := newRig(t)
	public := httptest.NewServer(r.api.Public())
	defer public.Close()
	r.server.Config.Handler, public.Config.Handler = public.Config.Handler, r.server.Config.Handler
	r.expectProblem(http.StatusNotFound, "not-found", http.MethodGet, "/v1/cluster", "")
	r.expectProblem(http.StatusNotFound, "not-found", http.MethodPost, "/v1/cluster/drain", "")
	r.expectProblem(http.StatusNotFound, "not-found", http.MethodPost, "/v1/stamps", `{"all":true}`)
}
