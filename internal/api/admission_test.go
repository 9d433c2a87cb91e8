package api

import (
	"fmt"
	"net/http"
	"testing"

	"klatch/proto"
	"klatch/store"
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
