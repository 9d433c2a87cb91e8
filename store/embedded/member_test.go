package embedded

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.uber.org/zap"
)

func TestStoppedMemberRefusesPeers(t *testing.T) {
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	m := s.progress.get().member
	handler := m.untilStopped(etcdhttp.NewPeerHandler(zap.NewNop(), m.etcd.Server))
	for _, want := range []int{http.StatusOK, http.StatusServiceUnavailable} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/version", nil))
		if response.Code != want {
			t.Errorf("GET /version = %d, want %d", response.Code, want)
		}
		m.etcd.Server.HardStop()
	}
}
