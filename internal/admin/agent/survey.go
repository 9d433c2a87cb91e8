package agent

import (
	"context"
	"errors"

	"klatch/cluster"
)

// Survey holds the replies of all live nodes to one RPC, sorted by node.
type Survey[T any] struct {
	Replies []cluster.Result[T]
	Missing []string // nodes that did not reply
}

// SurveyAll calls a method on all live nodes, including this one, and waits at most [Timeout]. It skips the
// nodes that lack the method, because they run without its module.
func SurveyAll[Q, T any](ctx context.Context, peers cluster.Peers, m cluster.Method[Q, T], request Q) (s Survey[T]) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for _, result := range cluster.CallAll(ctx, peers, m, request) {
		if result.Err == nil {
			s.Replies = append(s.Replies, result)
		} else if !errors.Is(result.Err, cluster.ErrUnknownMethod) {
			s.Missing = append(s.Missing, result.Member)
		}
	}
	return s
}
