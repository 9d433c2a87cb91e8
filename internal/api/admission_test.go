package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestOverloadShedsOnlyWritesOfItsKindOnArrival(t *testing.T) {
	for _, overloaded := range []proto.Kind{proto.KindSession, proto.KindUser, proto.KindDocument} {
		r := newRig(t)
		session, _ := r.create(`{}`)
		r.expect(http.StatusCreated, "PUT", "/v1/documents/a", "1")
		r.api.AdmitWrite = func(tenant string, kind proto.Kind) error {
			if tenant == proto.DefaultTenant && kind == overloaded {
				return fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrOverloaded)
			}
			return nil
		}
		sessions, documents := overloaded == proto.KindSession, overloaded == proto.KindDocument
		for _, c := range []struct {
			method, path, body string
			shed               bool
		}{
			{"POST", "/v1/sessions", `{}`, sessions},
			{"POST", "/v1/sessions", `{"user":"ann"}`, !documents},
			{"PATCH", session, `{"a":1}`, sessions},
			{"POST", session + "/save", `{"attributes":{"a":2}}`, sessions},
			{"PUT", "/v1/documents/a", "2", documents},
			{"POST", "/v1/transactions", `{"writes":[{"document":"b","json":1}]}`, documents},
			{"GET", session, "", false},
			{"GET", "/v1/documents/a", "", false},
			{"DELETE", session, "", false},
			{"DELETE", "/v1/documents/a", "", false},
			{"DELETE", "/v1/users/ann/sessions", "", false},
		} {
			if c.shed {
				r.expectProblem(http.StatusServiceUnavailable, "overloaded", c.method, c.path, c.body)
			} else if got := r.do(c.method, c.path, c.body); got.status >= http.StatusMultipleChoices {
				t.Errorf("%s %s during a flood of kind %v = %s, want success", c.method, c.path, overloaded, got.text)
			}
		}
	}
}

// A request can time out outside a store operation, as when it waits for the read of another request.
func TestTimeoutIsOverloadWhileCPUIsLow(t *testing.T) {
	problems := health.New(zap.NewNop())
	observed := monitor.New(monitor.Options{
		Store: memory.New(memory.Options{}), Probe: proto.NodeKey("t", "#probe"), Problems: problems,
	})
	defer observed.Close()
	r := newRig(t)
	r.api.BlameCPU = observed.BlameCPU
	timesOut := r.api.handle(func(Call) error {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, context.DeadlineExceeded)
	})
	for low, want := range map[bool]string{false: "store-unavailable", true: "overloaded"} {
		problems.SetIf(low, health.CPULow, "low")
		w := httptest.NewRecorder()
		timesOut(w, httptest.NewRequest(http.MethodDelete, "/v1/session", nil))
		if got := w.Body.String(); !strings.Contains(got, "urn:klatch:error:"+want) {
			t.Errorf("with cpu-low %t, the response is %s, want %s", low, got, want)
		}
	}
}
