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

// call calls a method of one server.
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
	answer, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return result, err
	case response.StatusCode == http.StatusConflict:
		return result, Refusal(answer)
	case response.StatusCode != http.StatusOK:
		return result, fmt.Errorf("%s: %s", response.Status, answer)
	}
	return result, json.Unmarshal(answer, &result)
}

// robot is a player that knows which balance it must have.
type robot struct {
	servers     *servers
	server      int
	id, table   string
	operations  int
	repetitions int // because a server gave no answer
	balance     int
	round       int // the last one that balance contains
}

// try calls a method until a server answers. After an error it sends the same operation to the next server.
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

// play plays until the table has finished a round with this robot.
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
		// The servers may refuse an operation, because the robot has seen an old state of the table. Then it looks again.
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

// result is what is wrong after a game of the robots.
type result struct{ twice, lost, missing int }

// playRobots lets robots play while servers die.
func playRobots(t *testing.T, s *servers, game string, rounds int) (wrong result) {
	const tables, perTable, start = 4, 2, 1_000_000
	var robots []*robot
	var playing sync.WaitGroup
	var done atomic.Bool
	began := time.Now()
	for i := range tables * perTable {
		r := &robot{servers: s, server: i % 3, id: fmt.Sprint(game, "-", i), table: fmt.Sprint("table ", i/perTable), balance: start}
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
				continue // it is starting
			}
			if chips.Missing != 0 {
				t.Errorf("during the game: %+v", chips)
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
		r.do(t, "adjustBalance", arguments{}) // so that this server does not answer from an old copy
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
	t.Logf("%d rounds in %s: %d operations, %d deaths, %d operations sent again, %+v, %+v", rounds, time.Since(began).Round(time.Second),
		operations, s.deaths.Load(), repetitions, chips, wrong)
	return wrong
}

func TestRobotsLoseNothingWhenServersDie(t *testing.T) {
	testkit.Integration(t)
	if wrong := playRobots(t, startServers(t, "together"), "robot", *rounds); wrong != (result{}) {
		t.Errorf("%+v", wrong)
	}
}

// If servers do not remember an operation in the same step as its changes, the robots must notice it.
func TestRobotsNoticeAMemoryThatIsWrittenApart(t *testing.T) {
	testkit.Integration(t)
	s := startServers(t, "apart")
	for game := range 20 {
		if playRobots(t, s, fmt.Sprint("robot", game), 100).twice > 0 {
			return
		}
	}
	t.Error("no operation was applied twice")
}
