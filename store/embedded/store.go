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

	"klatch/internal/sys/secret"
	"klatch/store"
	"klatch/store/internal/remote"
)

// Store is the store of one node.
type Store struct {
	*remote.Client
	dir      string
	used     bool // dir had been in a cluster before Open
	peering  *store.Peering
	logger   *zap.Logger
	listener *remote.Listener // nil if a command has opened the store
	network  *remote.Network
	member   atomic.Pointer[member] // nil while this node has none that is in step
	room     room
	saved    atomic.Uint64             // the id of the member that has written the data of this node; 0: it has none
	revision atomic.Int64              // of the data of this node while its member does not serve; 0: it has none
	alone    bool                      // no other node has the same store since the start; only the goroutine of run uses it
	served   atomic.Uint64             // the id of the member that has served since Open and has not been removed; 0: none
	leaving  atomic.Pointer[time.Time] // when BeginLeave was called; nil: it was not
	stopping atomic.Bool               // Leave was called

	log atomic.Pointer[remote.Log] // nil if the node had no data at its start

	stop    context.CancelFunc
	running sync.WaitGroup

	restarting atomic.Bool // the member has stopped because of new secrets, and does not serve yet
	disk       diskWatch
	distrusts  atomic.Uint64 // see remote.State
}

func newStore(dir string, peering *store.Peering, opts store.OpenOptions) *Store {
	client := remote.NewClient(dir, peering, opts)
	return &Store{Client: client, dir: dir, peering: peering, logger: opts.Logger, network: client.Network}
}

func open(ctx context.Context, dir string, opts store.OpenOptions) (*Store, error) {
	p := opts.Peering
	if p == nil {
		return openForCommand(ctx, dir, opts)
	}
	if err := checkReadable(dir); err != nil {
		return nil, err
	}
	if !hasMember(dir) && exists(recoveringDir(dir)) {
		return nil, fmt.Errorf("%w: the recovery of %s has not ended: run klatch store recover %[2]s again", store.ErrInvalid, dir)
	}
	noWAL := lostWAL(dir)
	used := exists(filepath.Join(dir, remote.MembersFile))
	if !hasMember(dir) && !isMarked(dir) && len(p.Seeds) == 0 && !noWAL && !knowsOthers(dir, p.Address) {
		if used {
			return nil, fmt.Errorf("%w: %s has lost its data: put it back, or join the other nodes with --join; %s",
				store.ErrInvalid, dir, adviseEmpty(dir))
		}
		return nil, fmt.Errorf("%w: %s has no cluster: found one with klatch init %[2]s, or join one with --join", store.ErrInvalid, dir)
	}
	if p.Voters == 0 && (hasSeat(dir) || isMarked(dir)) { // as the leader, it would remove all other voters
		return nil, fmt.Errorf("%w: store.voters is 0, but %s belongs to a node that holds data: use 1, 3 or 5, "+
			"or an empty directory", store.ErrInvalid, dir)
	}
	if err := checkDirect(http.ProxyFromEnvironment, append([]string{p.Address}, p.Seeds...)...); err != nil {
		return nil, err
	}
	s := newStore(dir, p, opts)
	s.used = used
	if noWAL {
		s.setCorrupt(corrupt(fmt.Errorf("%s has a database, but no WAL", memberDir(dir))))
	} else if hasSeat(dir) {
		s.log.Store(&remote.Log{Waiting: true})
	}
	s.listener = remote.Listen(p.Listener, p.Secrets, s.state)
	first, err := s.found(ctx)
	if err != nil {
		s.listener.Close()
		return nil, err
	}
	s.start(ctx, first, remote.OpenTimeout)
	return s, nil
}

// knowsOthers reports whether the node at the address self has saved the address of another member.
func knowsOthers(dir, self string) bool {
	return slices.ContainsFunc(remote.ReadMembers(dir), func(address string) bool { return address != self })
}

// start begins to play the roles of this node, and waits until the store can be used, at most for patience. It reports whether it can.
func (s *Store) start(ctx context.Context, first *member, timeout time.Duration) bool {
	running, stop := context.WithCancel(context.Background())
	s.stop = stop
	if s.listener != nil && s.peering.Voters > 0 {
		s.running.Go(func() { s.watchDisk(running) })
	}
	there := make(chan struct{})
	s.running.Go(func() { s.run(running, first, sync.OnceFunc(func() { close(there) })) })
	select {
	case <-there:
		return true
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return false
}

// found starts the first member of a new store if klatch init has marked the directory. It returns nil if there is no mark, or if the store
// exists: this node or another one has a member.
func (s *Store) found(ctx context.Context) (first *member, err error) {
	if !isMarked(s.dir) || s.peering.Voters == 0 {
		return nil, nil
	}
	if voters, _ := s.find(ctx); len(voters) == 0 && !hasMember(s.dir) {
		if first, err = s.startMember(s.peering.Node+"="+peerURL(s.peering.Address), rand.Text(), embed.ClusterStateFlagNew); err != nil {
			return nil, err
		}
	}
	if err := unmark(s.dir); err != nil {
		s.logger.Error("remove this file, else the node founds a second cluster if it loses its data", zap.Error(err))
	}
	return first, nil
}

// writeCertificates writes the files that etcd reads when it connects to other members.
func writeCertificates(dir string, secrets []secret.Secret) (files transport.TLSInfo, err error) {
	authorities, err := writeCertificate(dir, secrets)
	if err != nil {
		return files, err
	}
	dir = filepath.Join(dir, "tls")
	files = transport.TLSInfo{
		CertFile: filepath.Join(dir, certificateName), KeyFile: filepath.Join(dir, keyName), TrustedCAFile: filepath.Join(dir, "authorities.pem"),
		ServerName: secret.ServerName, ClientCertAuth: true, SkipClientSANVerify: true,
	}
	return files, os.WriteFile(files.TrustedCAFile, authorities, 0o600)
}

const certificateName, keyName = "node.pem", "node.key"

// writeCertificate writes the certificate that this node shows to other members. It returns the authorities that the node accepts.
func writeCertificate(dir string, secrets []secret.Secret) (authorities []byte, err error) {
	certificate, key, authorities, err := secret.PEM(secrets)
	if err != nil {
		return nil, err
	}
	dir = filepath.Join(dir, "tls")
	return authorities, errors.Join(os.MkdirAll(dir, 0o700),
		os.WriteFile(filepath.Join(dir, certificateName), certificate, 0o600), os.WriteFile(filepath.Join(dir, keyName), key, 0o600))
}

// Close implements store.Conn.
func (s *Store) Close() error {
	err := s.Store.Close()
	s.stop()
	err = errors.Join(err, s.unlessHung(s.running.Wait))
	if s.listener != nil {
		s.listener.Close()
	}
	s.network.Close()
	return err
}
