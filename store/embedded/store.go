package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"klatch/internal/platform/atomicfile"
	"klatch/internal/secret"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

// nodeStore is one node's handle on the embedded store.
type nodeStore struct {
	*remote.Client
	dir      string
	used     bool // dir was part of a cluster before Open
	peering  *embedding.Peering
	logger   *zap.Logger
	listener *remote.Listener // nil if opened by a CLI command
	progress tracker
	alone    bool // no peer of the same store seen since startup; owned by run

	storage         storageState
	disk            diskWatch
	clusterID       clusterIDFile
	bootstrapStatus atomic.Pointer[string] // what the automatic bootstrap waits for
	distrusts       atomic.Uint64          // see remote.State

	stop    context.CancelFunc
	running sync.WaitGroup
}

// storageState tracks the disk usage of the local member.
type storageState struct {
	compacted atomic.Int64 // fewest bytes in use since the last compaction, on the leader; 0 if unknown
	noDisk    atomic.Bool  // the local disk is full, but the member is needed for quorum
	abandoned atomic.Bool  // etcd has already failed on corrupt data in this process
}

func newStore(dir string, peering *embedding.Peering, opts store.OpenOptions) *nodeStore {
	return &nodeStore{
		Client: remote.NewClient(dir, peering, opts), dir: dir, clusterID: clusterIDFile{dir: dir}, peering: peering,
		logger: opts.Logger, stop: func() {},
	}
}

// checkNode returns an error if a node cannot start in dir. It changes nothing.
func checkNode(dir string, p *embedding.Peering) error {
	if err := checkReadable(dir); err != nil {
		return err
	}
	if !hasMember(dir) && exists(recoveringDir(dir)) {
		return fmt.Errorf("%w: the recovery of %s is incomplete: run klatch store recover %[2]s again",
			store.ErrInvalid, dir)
	}
	if !hasMember(dir) && !isMarked(dir) && len(p.Seeds) == 0 && !lostWAL(dir) && !knowsOthers(dir, p.Address) {
		if exists(filepath.Join(dir, remote.MembersFile)) {
			return fmt.Errorf("%w: %s has lost its data: put it back, or join the other nodes with --join "+
				"(in Go, Config.Join); %s", store.ErrInvalid, dir, adviseEmpty(dir))
		}
		return fmt.Errorf("%w: %s has no cluster: bootstrap one with klatch init %[2]s, "+
			"or join one with --join (in Go, Config.Join)", store.ErrInvalid, dir)
	}
	if err := checkVoters(dir, p); err != nil {
		return err
	}
	return checkCopyMarker(dir, p.Secrets())
}

func open(ctx context.Context, dir string, p *embedding.Peering, opts store.OpenOptions) (*nodeStore, error) {
	if p == nil {
		return openForCommand(ctx, dir, opts)
	}
	if err := checkNode(dir, p); err != nil {
		return nil, err
	}
	noWAL := lostWAL(dir)
	used := exists(filepath.Join(dir, remote.MembersFile))
	s := newStore(dir, p, opts)
	if err := s.loadClusterID(); err != nil {
		return nil, errors.Join(err, s.Store.Close())
	}
	s.used = used || noWAL || hasMember(dir)
	if noWAL {
		s.setCorrupt(corrupt(fmt.Errorf("%s has a database, but no WAL", memberDir(dir))))
	} else if hasCurrentMember(dir) {
		s.progress.setData(localData{log: remote.Log{Waiting: true}})
	} else if s.expectsBootstrap() {
		s.reportBootstrapping("looking for the other nodes")
	}
	s.listener = remote.Listen(p.Listener, p.Secrets, s.state)
	if err := s.detectCopy(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	first, err := s.bootstrap(ctx)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.start(ctx, first, remote.OpenTimeout)
	return s, nil
}

// checkVoters returns an error if the node in dir cannot have the role that store.voters gives it.
func checkVoters(dir string, p *embedding.Peering) error {
	switch {
	case p.Voters > 0: // only such a node runs a Raft member
		return checkDirect(http.ProxyFromEnvironment, append([]string{p.Address}, p.Seeds...)...)
	case hasCurrentMember(dir) || isMarked(dir): // as the leader, it would remove all other voters
		return fmt.Errorf("%w: store.voters is 0, but %s belongs to a node that holds data: use 1, 3 or 5, "+
			"or an empty directory", store.ErrInvalid, dir)
	case slices.Contains(p.Bootstrap, p.Node):
		return fmt.Errorf("%w: store.voters is 0, but store.bootstrap lists %s: list only nodes that hold data",
			store.ErrInvalid, p.Node)
	}
	return nil
}

// knowsOthers reports whether dir lists a member address other than self.
func knowsOthers(dir, self string) bool {
	return slices.ContainsFunc(remote.ReadMembers(dir), func(address string) bool { return address != self })
}

// start launches the node's background goroutines, and reports whether the store became usable within timeout.
func (s *nodeStore) start(ctx context.Context, first *member, timeout time.Duration) bool {
	running, stop := context.WithCancel(context.Background())
	s.stop = stop
	if s.listener != nil && s.peering.Voters > 0 {
		s.running.Go(func() { s.watchDisk(running) })
	}
	ready := make(chan struct{})
	s.running.Go(func() { s.run(running, first, sync.OnceFunc(func() { close(ready) })) })
	select {
	case <-ready:
		return true
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return false
}

// firstEntryTimeout bounds the wait for a new store to elect its only member.
const firstEntryTimeout = 30 * time.Second

// bootstrap starts the first member of a new store if klatch init or advanceBootstrap has marked the directory. It
// returns nil if there is no marker, or if this or another node already has a member.
func (s *nodeStore) bootstrap(ctx context.Context) (first *member, err error) {
	if !isMarked(s.dir) || s.peering.Voters == 0 {
		return nil, nil
	}
	if neverStarted(memberDir(s.dir)) {
		if err := s.dropMember("its first start was interrupted"); err != nil {
			return nil, err
		}
	}
	if voters, _ := s.find(ctx); len(voters) == 0 && !hasMember(s.dir) {
		// After klatch store recover --empty, keeping the ID lets the nodes with corrupt data rejoin.
		if err := s.clusterID.save(newBootstrap(s.clusterID.get().ClusterID, "")); err != nil {
			return nil, err
		}
		if first, err = s.startMember(s.peering.Node+"="+peerURL(s.peering.Address), rand.Text(),
			embed.ClusterStateFlagNew); err != nil {
			return nil, err
		}
		// etcd writes its first entry in the background. Until then, a restart needs the marker. A shutdown waits too:
		// peers can already join, so the node must get as far as its handover.
		started, cancel := context.WithTimeout(context.WithoutCancel(ctx), firstEntryTimeout)
		defer cancel()
		if err := first.await(started, func() {}); err != nil {
			first.close()
			s.listener.Unserve()
			return nil, fmt.Errorf("start the store: %w", err)
		}
		s.logger.Info("bootstrapped a new cluster", zap.String("cluster_id", s.clusterID.get().ClusterID))
	}
	if err := unmark(s.dir); err != nil {
		s.logger.Error("remove this file, or the node will bootstrap a second cluster if it loses its data",
			zap.Error(err))
	}
	return first, nil
}

// writeCertificates writes the files for etcd's peer TLS. Each start writes them again, so they need no sync.
func writeCertificates(dir string, secrets []secret.Secret) (files transport.TLSInfo, err error) {
	authorities, err := writeCertificate(dir, secrets)
	if err != nil {
		return files, err
	}
	dir = filepath.Join(dir, "tls")
	files = transport.TLSInfo{
		CertFile: filepath.Join(dir, certificateName), KeyFile: filepath.Join(dir, keyName),
		TrustedCAFile: filepath.Join(dir, "authorities.pem"),
		ServerName:    secret.ServerName, ClientCertAuth: true, SkipClientSANVerify: true,
	}
	return files, os.WriteFile(files.TrustedCAFile, authorities, 0o600)
}

const certificateName, keyName = "node.pem", "node.key"

// writeCertificate writes the certificate that this node presents to its peers. It returns the trusted CA certificates.
func writeCertificate(dir string, secrets []secret.Secret) (authorities []byte, err error) {
	certificate, key, authorities, err := secret.PEM(secrets)
	if err != nil {
		return nil, err
	}
	dir = filepath.Join(dir, "tls")
	return authorities, errors.Join(atomicfile.MkdirAll(dir, 0o700),
		os.WriteFile(filepath.Join(dir, certificateName), certificate, 0o600),
		os.WriteFile(filepath.Join(dir, keyName), key, 0o600))
}

// Close implements store.Conn.
func (s *nodeStore) Close() error {
	err := s.Store.Close()
	s.stop()
	err = errors.Join(err, s.unlessHung(s.running.Wait))
	if s.listener != nil {
		s.listener.Close()
	}
	s.Network.Close()
	return err
}
