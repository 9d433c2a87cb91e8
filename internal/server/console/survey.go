package console

import (
	"context"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
)

// survey holds the replies of all live nodes to one RPC, sorted by node.
type survey[T any] struct {
	Replies []cluster.Result[T]
	Missing []string // nodes that did not reply
}

// surveyAll calls a method on all live nodes, including this one.
func surveyAll[T any](r request, m cluster.Method[inspect.Subject, T], about inspect.Subject) (s survey[T]) {
	ctx, cancel := context.WithTimeout(r.ctx, inspect.Timeout)
	defer cancel()
	for _, result := range cluster.CallAll(ctx, r.Cluster, m, about) {
		if result.Err == nil {
			s.Replies = append(s.Replies, result)
		} else {
			s.Missing = append(s.Missing, result.Member)
		}
	}
	return s
}
