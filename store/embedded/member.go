package embedded

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"klatch/internal/clock"
	"klatch/store"
	"klatch/store/internal/remote"
)

// maxLearners must be identical on all nodes and across releases: each member checks it when applying a change.
const maxLearners = 8

// member is an in-process etcd member.
type member struct {
	etcd   *embed.Etcd
	client *clientv3.Client // in-process, so it also works on a learner
	// Closed on a fatal etcd error, after which the member can be neither stopped nor restarted in this process.
	failed <-chan struct{}

	abandoned  atomic.Int32 // see maxAbandoned
	written    writeCounts  // see pacedBackend
	indexBytes atomic.Int64 // see watchKeyIndex
	closeIdle  func()       // see repairTransports

	trusted []string // fingerprints of the secrets accepted from peers
	shown   string   // fingerprint of the secret behind its own certificate
}

// startMember starts the local member and exposes it to other nodes. peers is in the format of etcd's InitialCluster,
// and is used only if there is no data yet. state is embed.ClusterStateFlagNew for the first member and
// ClusterStateFlagExisting otherwise.
func (s *nodeStore) startMember(peers, token, state string) (*member, error) {
	if s.progress.get().fitness == failed { // the failed member still locks the files
		return nil, errMemberFailed
	}
	s.Network.Restrict(s.clusterID.get().ClusterID)
	trusted := s.trusted()
	certificates, err := writeCertificates(s.dir, s.peering.Secrets())
	if err != nil {
		return nil, err
	}
	failed := make(chan struct{})
	var failing sync.Once
	logger := interceptFatal(remote.Quiet(s.logger), func(reason string) {
		failing.Do(func() {
			s.memberFailed(reason)
			close(failed)
		})
	})
	config := newConfig(memberDir(s.dir), certificates, logger)
	config.Name = s.peering.Node
	self := url.URL{Scheme: "https", Host: s.peering.Address}
	config.AdvertisePeerUrls, config.AdvertiseClientUrls = []url.URL{self}, []url.URL{self}
	config.InitialCluster = peers
	config.InitialClusterToken = token
	config.ClusterState = state
	config.StrictReconfigCheck = false       // plan is safe, and can replace a dead member sooner
	config.MaxTxnOps += 2 * store.MaxChanges // the driver uses two operations per change
	// etcd keeps this many proposals in memory, even if they are large.
	config.SnapshotCount = snapshotEntries
	config.SnapshotCatchUpEntries = snapshotEntries / 5
	config.MaxSnapFiles = 2
	config.MaxWalFiles = 0 // leaves the purge to purgeSegments
	config.BackendBatchInterval = maxCommitDelay
	config.QuotaBackendBytes = quota
	config.BootstrapDefragThresholdMegabytes = uint(defragThreshold >> 20)
	config.WarningApplyDuration = time.Hour // etcd would format whole batches for warnings that remote.Quiet drops
	removeSpareSegments(config.Dir)
	m := &member{failed: failed, trusted: trusted}
	var peerHandler http.Handler
	var clientServer *grpc.Server
	err = m.do(func() (err error) {
		defer func() {
			if cause := recover(); cause != nil { // the files stay locked, so a second start would hang
				logger.Fatal(fmt.Sprint(cause))
			}
		}()
		if m.etcd, err = embed.StartEtcd(config); err == nil {
			m.etcd.Server.GoAttach(func() { // etcd waits for this before it closes the WAL
				purgeSegments(walDir(config.Dir), m.etcd.Server.StoppingNotify(), failed, s.logger)
			})
			m.etcd.Server.GoAttach(m.commitPromptly)
			m.client = m.newClient()
			peerHandler = m.peerHandler(etcdhttp.NewPeerHandler(logger, m.etcd.Server))
			clientServer = v3rpc.Server(m.etcd.Server, nil, nil)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("start the store: %w", err)
	}
	if m.closeIdle, err = repairTransports(m.etcd.Server); err != nil {
		s.logger.Warn("a silent connection between members may stop the store for minutes", zap.Error(err))
	}
	if err := m.do(func() error { return paceCompactions(m.etcd.Server.KV(), &m.written) }); err != nil {
		s.logger.Warn("compacting large records may stall the store", zap.Error(err))
	}
	if err := syncDirs(config.Dir); err != nil {
		m.close()
		return nil, fmt.Errorf("start the store: %w", err)
	}
	// Not in the calls above, which may go on after the member has failed.
	s.listener.Serve(m.untilStopped(peerHandler), clientServer)
	return m, nil
}

// untilStopped refuses requests once the member is stopping, as a removed one does by itself. On a closed database,
// etcd's handlers panic with a lock held, so that later requests would block forever.
func (m *member) untilStopped(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-m.etcd.Server.StoppingNotify():
			http.Error(w, "this node's member of the store has stopped", http.StatusServiceUnavailable)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// newConfig returns the etcd settings that a serving member and a recovery have in common.
func newConfig(dir string, certificates transport.TLSInfo, logger *zap.Logger) *embed.Config {
	config := embed.NewConfig()
	config.Dir = dir
	config.PeerTLSInfo = certificates
	config.ListenPeerUrls, config.ListenClientUrls = nil, nil // the node's listener serves both
	config.MaxLearners = maxLearners
	config.MaxRequestBytes = remote.MaxRequestBytes
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(logger)
	return config
}

var errMemberFailed = fmt.Errorf("%w: check the disk, then restart the node", store.ErrUnavailable)

func peerURL(address string) string { return "https://" + address }

// addressOf returns the address of a member from its peer URLs. A member has exactly one.
func addressOf(urls []string) string { return strings.TrimPrefix(urls[0], peerURL("")) }

func (m *member) id() uint64 { return uint64(m.etcd.Server.MemberID()) }

// await blocks until the member has a leader and has applied all earlier writes. It calls waiting every second.
func (m *member) await(ctx context.Context, waiting func()) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		_, err := m.client.Get(attempt, "a")
		late := attempt.Err() != nil
		cancel()
		if err == nil || errors.Is(err, errMemberFailed) || clock.Sleep(ctx, 10*time.Millisecond) != nil {
			return err
		}
		if late {
			waiting()
		}
	}
}

// revision returns the member's current revision, or known if the member fails.
func (m *member) revision(known int64) int64 {
	revision, err := guard(m, func() (int64, error) { return m.etcd.Server.KV().Rev(), nil })
	if err != nil {
		return known
	}
	return revision
}

// peers returns the store's members, taking the fields that etcd does not track from known. If the member fails, it
// returns known.
func (m *member) peers(known []peer) []peer {
	members, err := guard(m, func() ([]*membership.Member, error) { return m.etcd.Server.Cluster().Members(), nil })
	if err != nil {
		return known
	}
	return asPeers(members, known)
}

// asPeers converts etcd's members, taking the fields that etcd does not track from known.
func asPeers(members []*membership.Member, known []peer) []peer {
	var peers []peer
	for _, listed := range members {
		p := find(known, uint64(listed.ID))
		p.ID = uint64(listed.ID)
		p.Name = listed.Name
		p.Learner = listed.IsLearner
		p.Address = addressOf(listed.PeerURLs)
		peers = append(peers, p)
	}
	return peers
}

// close transfers leadership, if held, and stops the member. A failed member cannot stop, so it is only muted.
func (m *member) close() {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		m.etcd.Close()
		m.client.Close()
		m.closeIdle()
	}()
	select {
	case <-closed:
	case <-m.failed:
		m.etcd.Server.PauseSending() // otherwise its peers would still consider it the leader
	}
}
