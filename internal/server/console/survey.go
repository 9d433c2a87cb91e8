package console

import (
	"context"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
)

// survey holds the replies of all live nodes to one RPC, sorted by node.
type survey[T any] struct {
	Replies []nodeReply[T]
	Missing []string // nodes that did not reply
}

type nodeReply[T any] struct {
	Node  string
	Value T
}

// surveyAll calls a method on all live nodes, including this one.
func surveyAll[T any](
	ctx context.Context, peers Cluster, m cluster.Method[inspect.Subject, T], about inspect.Subject,
) (s survey[T]) {
	ctx, cancel := context.WithTimeout(ctx, inspect.Timeout)
	defer cancel()
	for _, r := range cluster.CallAll(ctx, peers, m, about) {
		if r.Err == nil {
			s.Replies = append(s.Replies, nodeReply[T]{r.Member, r.Value})
		} else {
			s.Missing = append(s.Missing, r.Member)
		}
	}
	return s
}
