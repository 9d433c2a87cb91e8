package api

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/store/embedding"
)

func TestClusterEndpoints(t *testing.T) {
	r := newRig(t)
	a := r.expect(http.StatusOK, http.MethodGet, "/v1/cluster", "")
	for _, want := range []string{`"name":"n1"`, `"state":"ready"`, `"state":"failed"`} {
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

func TestDrainReportsTheResultOfTheShutdown(t *testing.T) {
	r := newRig(t)
	r.expect(http.StatusOK, http.MethodPost, "/v1/cluster/drain?wait", "")
	<-r.node.drained
	r.node.result = errors.New("the handover did not finish")
	got := r.expectProblem(http.StatusBadGateway, "drain-incomplete", http.MethodPost, "/v1/cluster/drain?wait", "")
	if <-r.node.drained; !strings.Contains(got.text, "handover") {
		t.Errorf("response = %s, want the node's error", got.text)
	}
}

func TestDrainOfAStoppedVoterIsOver(t *testing.T) {
	r := newRig(t)
	r.node.holders = []embedding.Member{{Name: "n7", Voter: true, Departed: true}}
	r.expect(http.StatusOK, http.MethodPost, "/v1/cluster/drain?node=n7&wait", "")
	got := r.expectProblem(http.StatusConflict, "node-failed", http.MethodPost, "/v1/cluster/drain?node=n7", "")
	if !strings.Contains(got.text, "has shut down") {
		t.Errorf("response = %s, want it to say that n7 has shut down", got.text)
	}
}

func TestNodeOperationsNeedALiveMember(t *testing.T) {
	r := newRig(t)
	for path, body := range map[string]string{"/v1/cluster/drain": "", "/v1/cluster/log-level": `{"level":"warn"}`} {
		r.expectProblem(http.StatusNotFound, "node-unknown", http.MethodPost, path+"?node=", body)
		r.expectProblem(http.StatusNotFound, "node-unknown", http.MethodPost, path+"?node=typo", body)
		r.expectProblem(http.StatusConflict, "node-failed", http.MethodPost, path+"?node=n2", body)
	}
	if len(r.node.drained) > 0 {
		t.Error("the node drains, want it to stay")
	}
	r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPost, "/v1/cluster/log-level", `{"level":"fatal"}`)
}

func TestPublicListenerOmitsAdminEndpoints(t *testing.T) {
	r := newRig(t)
	public := httptest.NewServer(r.api.Public(nil))
	defer public.Close()
	r.server.Config.Handler, public.Config.Handler = public.Config.Handler, r.server.Config.Handler
	r.expectProblem(http.StatusNotFound, "not-found", http.MethodGet, "/v1/cluster", "")
	r.expectProblem(http.StatusNotFound, "not-found", http.MethodPost, "/v1/cluster/drain", "")
}
