package console

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"
)

// surveyTimeout is how long a page waits for the answers of the nodes.
const surveyTimeout = 3 * time.Second

// Subject says what a console wants to know about.
type Subject struct {
	Tenant  string `json:"tenant"`
	Session string `json:"session,omitempty"` // the id
	URL     string `json:"url,omitempty"`
}

// survey has the answers of all live nodes to one question, sorted by node.
type survey[T any] struct {
	Answers []nodeAnswer[T]
	Missing []string // the nodes that have given no answer
}

type nodeAnswer[T any] struct {
	Node  string
	Value T
}

// askAll asks all live nodes at once, this node included.
func askAll[T any](ctx context.Context, cluster Cluster, method string, about Subject) (s survey[T]) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	body, _ := json.Marshal(about) // strings have no errors
	members := cluster.Members()
	values, answered := make([]T, len(members)), make([]bool, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.Alive {
			asking.Go(func() {
				reply, err := cluster.Ask(ctx, m.Name, method, body)
				answered[i] = err == nil && json.Unmarshal(reply, &values[i]) == nil
			})
		}
	}
	asking.Wait()
	for i, m := range members {
		if answered[i] {
			s.Answers = append(s.Answers, nodeAnswer[T]{m.Name, values[i]})
		} else if m.Alive {
			s.Missing = append(s.Missing, m.Name)
		}
	}
	return s
}

// answerWith answers a question of askAll. It has the results of [Responder.Answer].
func answerWith[T any](find func(context.Context, Subject) (T, error), body []byte) (reply []byte, handled bool, err error) {
	var about Subject
	if err := json.Unmarshal(body, &about); err != nil {
		return nil, true, fmt.Errorf("the question of a console: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout)
	defer cancel()
	found, err := find(ctx, about)
	if err == nil {
		reply, err = json.Marshal(found)
	}
	return reply, true, err
}
