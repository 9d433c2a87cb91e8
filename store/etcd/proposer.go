package etcd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/sys/clock"
	"klatch/store"
)

const (
	// leaderWait is how long a proposal may still be answered after the leader has changed. The new leader does not know most of them.
	leaderWait = 100 * time.Millisecond

	// bytesPerSecond is the speed that etcd has at least. Large values get more time.
	bytesPerSecond = 2 << 20
)

// proposer sends batches to etcd, and each one again until it is answered. The receipt makes sure that a batch is applied once.
type proposer struct {
	store   *Store
	receipt string // key of the receipt
	last    int64  // revision of the receipt; 0: there is none
	number  uint64 // of the current batch; the receipt has the number of the batch that was applied last
	unsure  bool   // an earlier batch may still be applied
}

// result is what etcd has done with a batch.
type result struct {
	revision int64
	replies  []*etcdserverpb.ResponseOp // nil if the answer was lost, and only the receipt shows that the batch was applied
}

func newProposer(s *Store) proposer {
	return proposer{store: s, receipt: s.opts.Prefix + receipts + fmt.Sprintf("%016x", rand.Uint64())}
}

// propose applies the writes of a batch and answers them. It returns the writes that have to be sent again, and an error if the whole
// batch has failed.
func (p *proposer) propose(batch []*write, bytes int) (again []*write, err error) {
	p.number++
	done, err := p.send(batch, time.Duration(bytes)*time.Second/bytesPerSecond)
	if errors.Is(err, rpctypes.ErrNoSpace) {
		p.deleteOnly(batch, err)
		return nil, err
	}
	for i, w := range batch {
		if err != nil {
			w.Finish(err)
			continue
		}
		switch outcome := p.outcome(w, i, done); outcome {
		case nil:
			w.revision = done.revision
			p.store.cacheDeadlines(w)
			w.Finish(nil)
		case errExpired:
			if w.Unclaim() {
				w.prepare()
				again = append(again, w)
			}
		default:
			w.Finish(outcome)
		}
	}
	return again, err
}

// send sends a batch until it is answered.
func (p *proposer) send(batch []*write, extra time.Duration) (result, error) {
	if p.unsure { // without this look, the outcome of this batch could stay unknown too
		if _, err := p.look(); err != nil {
			return result{}, err
		}
		p.unsure = false
	}
	ops := make([]clientv3.Op, 0, len(batch)+1)
	for _, w := range batch {
		ops = append(ops, w.op)
	}
	ops = append(ops, clientv3.OpPut(p.receipt, p.value()))
	ctx, cancel := context.WithTimeout(context.Background(), operationTimeout+extra)
	defer cancel()
	replies := make(chan reply)
	var err error
	for ctx.Err() == nil {
		var a reply
		a, err = p.attempt(ctx, ops, replies, attemptTimeout+extra)
		switch {
		case err == nil && a.Succeeded:
			p.last, p.unsure = a.Header.Revision, false
			return result{p.last, a.Responses}, nil
		case err == nil:
			p.unsure = false // all attempts until now were applied already, or never will be
			if p.note(a.Responses[0].GetResponseRange().Kvs) == p.number {
				return result{revision: p.last}, nil
			}
			continue // the batch before was applied late, or the receipt was swept
		case errors.Is(err, rpctypes.ErrNoSpace): // the batch may have been applied all the same
			number, missing := p.look()
			if missing == nil && number == p.number {
				return result{revision: p.last}, nil
			}
			p.unsure = p.unsure || missing != nil
			return result{}, p.failed(err)
		case refused(err) != nil:
			return result{}, p.failed(refused(err))
		}
		p.unsure = p.unsure || !notSent(err)
		if err != errSlow {
			_ = clock.Sleep(ctx, attemptPause) // the loop sees the end of ctx
		}
	}
	return result{}, p.failed(unreachable(err))
}

// failed returns the error of a batch that was not answered, or refused.
func (p *proposer) failed(err error) error {
	if p.unsure {
		return fmt.Errorf("%w: %v", store.ErrAmbiguous, err) // not %w: err may wrap store.ErrUnavailable
	}
	return err
}

// reply is the response to one attempt.
type reply struct {
	*clientv3.TxnResponse
	err error
}

// attempt sends a proposal once more, and returns the next answer to any of the attempts. It returns errSlow if none arrives in time,
// soon after a change of the leader, or when the store gets another client.
func (p *proposer) attempt(ctx context.Context, ops []clientv3.Op, replies chan reply, wait time.Duration) (reply, error) {
	link := p.store.link.Load()
	if link == nil {
		return reply{}, errNoClient
	}
	var leaderChanged <-chan struct{}
	if link.leaderChanged != nil {
		leaderChanged = link.leaderChanged()
	}
	txn := link.client.Txn(link.context(ctx)).
		If(clientv3.Compare(clientv3.ModRevision(p.receipt), "=", p.last)).Then(ops...).Else(clientv3.OpGet(p.receipt))
	p.store.background.Go(func() {
		done, err := txn.Commit()
		select {
		case replies <- reply{done, err}:
		case <-ctx.Done():
		}
	})
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		select {
		case a := <-replies:
			return a, a.err
		case <-leaderChanged:
			leaderChanged = nil
			timer.Reset(leaderWait)
		case <-link.replaced.Done():
			return reply{}, errSlow
		case <-timer.C:
			return reply{}, errSlow
		}
	}
}

// value returns the receipt for the current batch. It begins like a record, so that the sweeper can see how old it is.
func (p *proposer) value() string {
	value := append(appendTime(make([]byte, 0, 16), p.store.opts.Now().UnixMilli()), format)
	return string(binary.BigEndian.AppendUint64(value, p.number))
}

// look reads the receipt. It returns the number of the last batch that was applied.
func (p *proposer) look() (number uint64, err error) {
	found, err := p.store.get(p.store.closing, p.receipt)
	if err != nil {
		return 0, err
	}
	return p.note(found.Kvs), nil
}

func (p *proposer) note(found []*mvccpb.KeyValue) (number uint64) {
	if len(found) == 0 {
		p.last = 0
		return 0
	}
	p.last = found[0].ModRevision
	return binary.BigEndian.Uint64(found[0].Value[deadlineBytes+1:])
}

// outcome returns the error of one write of a batch that was applied.
func (p *proposer) outcome(w *write, i int, done result) error {
	if done.replies == nil {
		return p.reconstruct(w, done.revision)
	}
	reply := done.replies[i].GetResponseTxn()
	if reply.Succeeded {
		return nil
	}
	return w.check(func(n int, _ string) *mvccpb.KeyValue {
		return first(reply.Responses[n].GetResponseRange().Kvs)
	})
}

// reconstruct is for a batch whose answer was lost. It compares the conditions of w with the records as they were before the batch.
func (p *proposer) reconstruct(w *write, revision int64) error {
	var lost error
	err := w.check(func(_ int, key string) *mvccpb.KeyValue {
		before, err := p.store.get(p.store.closing, key, clientv3.WithRev(revision-1))
		if err != nil {
			lost = err
			return nil
		}
		return first(before.Kvs)
	})
	if lost != nil {
		return fmt.Errorf("%w: %v", store.ErrAmbiguous, lost)
	}
	return err
}

func first(found []*mvccpb.KeyValue) *mvccpb.KeyValue {
	if len(found) == 0 {
		return nil
	}
	return found[0]
}

// deleteOnly does the deletes of a batch that etcd has refused because it is full. They have no receipt, because etcd would refuse that too.
func (p *proposer) deleteOnly(batch []*write, full error) {
	refusal := &store.RefusedError{Reason: "etcd is full: delete old keys, compact and defragment it, then disarm its alarm", Cause: full}
	for _, w := range batch {
		if w.puts() {
			w.Finish(refusal)
			continue
		}
		var done *clientv3.TxnResponse
		err := p.store.attempt(p.store.closing, attemptTimeout, func(ctx context.Context, client *clientv3.Client) (err error) {
			done, err = client.Txn(ctx).Then(w.op).Commit()
			return err
		})
		if err != nil {
			w.Finish(fmt.Errorf("%w: %v", store.ErrAmbiguous, err))
			continue
		}
		w.Finish(p.outcome(w, 0, result{replies: done.Responses}))
	}
}
