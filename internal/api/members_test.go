package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestMembersHaveTheHostOfTheRequest(t *testing.T) {
	got := httptest.NewRecorder()
	request := httptest.NewRequest(http.MethodGet, "http://shop.test/v1/members", nil)
	newRig(t).server.Config.Handler.ServeHTTP(got, request)
	if want := `"host":"shop.test"`; !strings.Contains(got.Body.String(), want) {
		t.Errorf("GET /v1/members = %s, want %s", got.Body, want)
	}
}

func TestRequestForAnotherMemberIsRejected(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{}`)
	r.expectProblem(http.StatusMisdirectedRequest, "wrong-member", http.MethodDelete, path, "", "Klatch-Member: 2")
	r.expect(http.StatusOK, http.MethodGet, path, "", "Klatch-Member: 1")
}
