package embedded

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/internal/platform/silence"
)

// This file works around a bug in etcd 3.7. A member is meant to open a Raft stream again after five seconds without a
// heartbeat. But etcd sets that timeout in http.Transport.Dial, which its DialContext overrides. If a firewall forgets
// the connections, Raft therefore stops until TCP's keepalives give up, after three minutes.
//
// The sender cannot help, because its reset is dropped too, and etcd has no option for a dialer. So the workaround
// relies on etcd's internals. TestClusterReplacesSilentConnections fails if they change.

// repairTransports makes the server's future Raft connections detect silence. Call closeIdle once it has stopped.
func repairTransports(server *etcdserver.EtcdServer) (closeIdle func(), err error) {
	streams := raftTransport(server, "streamRt")
	requests := raftTransport(server, "pipelineRt")
	if streams == nil || requests == nil {
		return func() {}, errors.New("this version of etcd has unknown Raft transports")
	}
	// The transports are in use, so their fields must not change. But they can safely be told to delegate.
	newStreams := streams.Clone()
	newStreams.DialContext = nil
	probes := newStreams.Clone()
	probes.MaxIdleConnsPerHost = 1
	streams.RegisterProtocol("https", streamTransport{streams: newStreams, probes: probes})

	// Requests carry snapshots, and messages while a stream is down. Their responses may take any time.
	newRequests := requests.Clone()
	newRequests.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := requests.DialContext(ctx, network, address)
		if err == nil {
			silence.Detect(conn, silence.Limit)
		}
		return conn, err
	}
	requests.RegisterProtocol("https", newRequests)
	return func() {
		probes.CloseIdleConnections()
		newRequests.CloseIdleConnections()
	}, nil
}

// streamTransport separates the two uses of etcd's transport for streams. A stream needs a new connection, because an
// idle one may have gone silent along with the last stream. The probes behind etcd's latency metric keep theirs, which
// saves a TLS handshake with each peer every four seconds.
type streamTransport struct{ streams, probes http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t streamTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == rafthttp.ProbingPrefix {
		return t.probes.RoundTrip(r)
	}
	return t.streams.RoundTrip(r)
}

// raftTransport returns the named field of server.r.transport, or nil if there is no such HTTP transport.
func raftTransport(server *etcdserver.EtcdServer, name string) *http.Transport {
	field := privateField[http.RoundTripper](server, "r", "transport", name)
	if field == nil {
		return nil
	}
	transport, _ := (*field).(*http.Transport)
	return transport
}

// holdStreams returns a logger for etcd that keeps it from opening Raft streams until repaired is closed. etcd opens
// the first ones before it returns the server, each in a goroutine that begins with a log entry.
func holdStreams(logger *zap.Logger, repaired <-chan struct{}) *zap.Logger {
	return logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewTee(core, streamGate{zapcore.NewNopCore(), repaired})
	}))
}

// maxHold ends the wait if the start fails, in which case etcd waits for its streams.
const maxHold = 10 * time.Second

// streamGate is the core behind holdStreams. It logs nothing.
type streamGate struct {
	zapcore.Core
	repaired <-chan struct{}
}

// Enabled implements zapcore.Core.
func (streamGate) Enabled(level zapcore.Level) bool { return level == zapcore.InfoLevel }

// Check implements zapcore.Core.
func (g streamGate) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if entry.Message == "started stream reader with remote peer" {
		select {
		case <-g.repaired:
		case <-time.After(maxHold):
		}
	}
	return checked
}
