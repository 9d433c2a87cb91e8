package casino

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
)

var (
	rounds    = flag.Int("casino.rounds", 100, "rounds that TestRobots plays")
	killEvery = flag.Duration("casino.kill", time.Second, "time between two kills of a server")
)

var browser = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 100}}

// call invokes a method on the server at address.
func call[T any](address, method string, a arguments) (result T, _ error) {
	body, err := json.Marshal(a)
	if err != nil {
		return result, err
	}
	response, err := browser.Post("http://"+address+"/"+method, "application/json", bytes.NewReader(body))
	if err != nil {
		return result, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return result, err
	case response.StatusCode == http.StatusConflict:
		return result, Refusal(text)
	case response.StatusCode != http.StatusOK:
		return result, fmt.Errorf("%s: %s", response.Status, text)
	}
	return result, json.Unmarshal(text, &result)
}

// robot is an automated player that tracks its expected balance.
type robot struct {
	servers     *servers
	server      int
	id, table   string
	operations  int
	repetitions int // retries after a server failed to respond
	balance     int
	round       int // last round included in balance
}

// try calls a method, retrying the same operation on the next server until one accepts or refuses it.
func try[T any](r *robot, method string, a arguments) (T, error) {
	r.operations++
	a.Operation = Operation{UID: r.id, OID: fmt.Sprint(r.operations)}
	a.PlayerID, a.TableName = r.id, r.table
	for {
		result, err := call[T](r.servers.addresses[r.server], method, a)
		if refusal := Refusal(""); err == nil || errors.As(err, &refusal) {
			return result, err
		}
		r.repetitions++
		r.server = (r.server + 1) % len(r.servers.addresses)
		time.Sleep(10 * time.Millisecond)
	}
}

func (r *robot) do(t *testing.T, method string, a arguments) {
	if _, err := try[any](r, method, a); err != nil {
		t.Errorf("%s: %s: %v", r.id, method, err)
	}
}

// play plays one full round.
func (r *robot) play(t *testing.T) {
	r.do(t, "adjustBalance", arguments{Adjust: 1})
	r.balance++
	for !t.Failed() {
		table, err := try[Table](r, "table", arguments{})
		if err != nil {
			t.Error(err)
			return
		}
		var seat Seat
		for _, s := range table.Seats {
			if s.Player == r.id {
				seat = s
			}
		}
		// The robot may act on a stale table and be refused. It then rereads the table.
		switch turn := table.Turn; {
		case seat.Player == "":
			_, _ = try[any](r, "joinTable", arguments{})
		case turn != nil && turn.Player == r.id:
			_, _ = try[any](r, "play", arguments{Move: turn.Moves[rand.IntN(len(turn.Moves))]})
		case turn == nil && len(seat.Hands) > 0 && table.Round > r.round:
			r.round = table.Round
			for _, hand := range seat.Hands {
				r.balance += hand.Paid - hand.Bet
			}
			return
		case turn == nil && seat.Bet == 0:
			_, _ = try[any](r, "placeBet", arguments{Bet: MinBet * (1 + rand.IntN(5))})
		case turn == nil && !seat.Ready:
			_, _ = try[any](r, "startGame", arguments{})
		default:
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// result holds the chip discrepancies found after a game.
type result struct{ twice, lost, missing int }

// playRobots runs a game while killing servers.
func playRobots(t *testing.T, s *servers, game string, rounds int) (wrong result) {
	const tables, perTable, start = 4, 2, 1_000_000
	var robots []*robot
	var playing sync.WaitGroup
	var done atomic.Bool
	began := time.Now()
	for i := range tables * perTable {
		r := &robot{
			servers: s, server: i % 3, id: fmt.Sprint(game, "-", i),
			table: fmt.Sprint("table ", i/perTable), balance: start,
		}
		robots = append(robots, r)
		playing.Go(func() {
			r.do(t, "savePlayer", arguments{ID: r.id, Name: r.id, Balance: start})
			r.do(t, "createTable", arguments{Name: r.table})
			for range rounds / tables {
				r.play(t)
			}
			_, _ = try[any](r, "leaveTable", arguments{})
		})
	}
	var watching sync.WaitGroup
	watching.Go(func() {
		for victim := 0; !done.Load(); victim = (victim + 1) % 3 {
			time.Sleep(*killEvery)
			chips, err := call[Chips](s.addresses[victim], "chips", arguments{})
			if err != nil {
				continue // the server is still starting
			}
			if chips.Missing != 0 {
				t.Errorf("chips during the game = %+v, want none missing", chips)
			}
			_ = s.processes[victim].Load().Kill()
		}
	})
	playing.Wait()
	done.Store(true)
	watching.Wait()

	operations, repetitions := 0, 0
	for _, r := range robots {
		operations, repetitions = operations+r.operations, repetitions+r.repetitions
		r.do(t, "adjustBalance", arguments{}) // a write refreshes this server's cache entry
		balance, err := try[int](r, "readBalance", arguments{})
		if err != nil {
			t.Error(err)
		}
		wrong.twice += max(balance-r.balance, 0)
		wrong.lost += max(r.balance-balance, 0)
	}
	chips, err := try[Chips](robots[0], "chips", arguments{})
	if err != nil {
		t.Error(err)
	}
	wrong.missing = chips.Missing
	t.Logf("%d rounds in %s: %d operations, %d deaths, %d operations sent again, %+v, %+v",
		rounds, time.Since(began).Round(time.Second),
		operations, s.deaths.Load(), repetitions, chips, wrong)
	return wrong
}

func TestRobotsSurviveServerCrashes(t *testing.T) {
	testkit.Integration(t)
	if wrong := playRobots(t, startServers(t, "together"), "robot", *rounds); wrong != (result{}) {
		t.Errorf("playRobots() = %+v, want no discrepancies", wrong)
	}
}

// The robots must detect an idempotency record that is not committed atomically with the write.
func TestRobotsDetectNonAtomicIdempotency(t *testing.T) {
	testkit.Integration(t)
	s := startServers(t, "apart")
	for game := range 20 {
		if playRobots(t, s, fmt.Sprint("robot", game), 100).twice > 0 {
			return
		}
	}
	t.Error("no operation was applied twice")
}
