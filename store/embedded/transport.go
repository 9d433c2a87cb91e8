package embedded

import (
	"context"
	"errors"
	"net"
	"net/http"

	"go.etcd.io/etcd/server/v3/etcdserver"

	"klatch/internal/platform/silence"
)

// repairTransports makes the server's future Raft requests detect a silent connection, such as one that a firewall has
// dropped. Call closeIdle once the server has stopped.
//
// etcd opens a Raft stream again after five seconds without a heartbeat. But requests, which carry snapshots, and
// messages while a stream is down, have no timeout, because their responses may take any time. etcd has no option for
// a dialer, so this relies on its internals.
func repairTransports(server *etcdserver.EtcdServer) (closeIdle func(), err error) {
	var requests *http.Transport
	if field := privateField[http.RoundTripper](server, "r", "transport", "pipelineRt"); field != nil {
		requests, _ = (*field).(*http.Transport)
	}
	if requests == nil {
		return func() {}, errors.New("this version of etcd has unknown Raft transports")
	}
	repaired := requests.Clone()
	repaired.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := requests.DialContext(ctx, network, address)
		if err == nil {
			silence.Detect(conn, silence.Limit)
		}
		return conn, err
	}
	// The transport is in use, so its fields must not change. But registering a protocol on it is safe.
	requests.RegisterProtocol("https", repaired)
	return repaired.CloseIdleConnections, nil
}
