package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	bbolt "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"klatch/internal/secret"
	"klatch/proto"
	"klatch/store/internal/remote"
)

// Recovery goes on from the data of one node after most of the voters were lost. Create it with [PlanRecovery].
type Recovery struct {
	// Changes is the number of changes that the data has. The node with the highest number has lost least.
	Changes uint64
	// Lost are the names of the other members that the store had. They do not answer.
	Lost []string

	dir string
}

// A recovery renames the data first. So a node cannot serve it until the recovery has ended, and the recovery can be repeated.
func recoveringDir(dir string) string { return memberDir(dir) + ".recovering" }

// PlanRecovery reads the data of a node that does not run, and changes nothing. It returns an error if this data must not be recovered,
// for example because another voter still runs. given is the file with the secret of the cluster, if it is not in dir.
func PlanRecovery(ctx context.Context, dir string, given secret.File) (*Recovery, error) {
	data := memberDir(dir)
	if !hasMember(dir) {
		data = recoveringDir(dir)
	}
	found, err := readMember(data)
	switch {
	case errors.Is(err, bbolt.ErrTimeout):
		return nil, fmt.Errorf("klatch runs on %s: stop it first", dir)
	case err != nil:
		return nil, err
	case found.revision == 0:
		return nil, fmt.Errorf("%s has no data: run this on a machine that has been a member of the store", dir)
	}
	log, err := openLog(wal.OpenForRead, data, zap.NewNop())
	if err != nil {
		return nil, err
	}
	r := &Recovery{Changes: log.last, dir: dir}
	for _, m := range found.members {
		if m.ID != log.member {
			r.Lost = append(r.Lost, cmp.Or(m.Name, m.ID.String()))
		}
	}
	return r, checkLost(ctx, secretFile(dir, given), found, log.member)
}

// lostAfter is how long a voter must be silent to count as lost. A recovery beside a voter that is only slow would make two stores.
const lostAfter = 5 * time.Second

// checkLost returns an error if another voter answers.
func checkLost(ctx context.Context, file secret.File, found saved, self types.ID) error {
	secrets, err := file.Load()
	if err != nil {
		return fmt.Errorf("read the secret of the cluster: %w", err)
	}
	network := remote.NewNetwork(func() []secret.Secret { return secrets })
	defer network.Close()
	answers, own := network.StatesWithin(ctx, lostAfter, addresses(found.peers(""), func(peer) bool { return true })), state{Revision: found.revision}
	for _, m := range found.members {
		answer := answers[addressOf(m)]
		switch {
		case m.ID == self || answer.Revision == 0:
		case answer.NewerThan(own):
			return fmt.Errorf("%s has a newer store: start klatch here, and it joins that store", answer.Node)
		case !m.IsLearner:
			return fmt.Errorf("%s still runs, and may have changes that this machine does not have: let the machines reach each other; only if that cannot be, stop klatch there too", answer.Node)
		}
	}
	return nil
}

// Run makes the data of this node a store of its own. id is the record with the random id of the store. Run deletes it, so
// that the nodes notice that they have another store. If Run fails or is broken off, it can be repeated.
func (r *Recovery) Run(ctx context.Context, id proto.Key, logger *zap.Logger) error {
	data, old, fresh := memberDir(r.dir), recoveringDir(r.dir), filepath.Join(r.dir, "etcd.new")
	if hasData(data) {
		// If old exists too, a recovery has ended but for this step.
		if err := os.RemoveAll(old); err != nil {
			return err
		}
		if err := os.Rename(data, old); err != nil {
			return err
		}
	}
	if err := recoverData(ctx, old, fresh, logger); err != nil {
		return err
	}
	if err := deleteRecord(ctx, fresh, id, logger); err != nil {
		return err
	}
	if err := os.Rename(fresh, data); err != nil {
		return err
	}
	return os.RemoveAll(old)
}
