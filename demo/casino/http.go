package casino

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
)

// arguments is the union of all methods' arguments.
type arguments struct {
	Operation
	ID        string `json:"id"`
	Name      string `json:"name"`
	PlayerID  string `json:"playerID"`
	TableName string `json:"tableName"`
	Balance   int    `json:"balance"`
	Bet       int    `json:"bet"`
	Adjust    int    `json:"adjust"`
	Move      Move   `json:"move"`
}

// Handler exposes the casino as the HTTP service described in openapi.yaml. Callers can act as any player, so it must
// be reachable only by trusted servers.
func (c *Casino) Handler() http.Handler {
	mux := http.NewServeMux()
	for path, apply := range map[string]func(context.Context, arguments) error{
		"/savePlayer": func(ctx context.Context, a arguments) error {
			return c.SavePlayer(ctx, a.Operation, a.ID, a.Name, a.Balance)
		},
		"/createTable": func(ctx context.Context, a arguments) error { return c.CreateTable(ctx, a.Operation, a.Name) },
		"/joinTable": func(ctx context.Context, a arguments) error {
			return c.JoinTable(ctx, a.Operation, a.PlayerID, a.TableName)
		},
		"/leaveTable": func(ctx context.Context, a arguments) error {
			return c.LeaveTable(ctx, a.Operation, a.PlayerID)
		},
		"/placeBet": func(ctx context.Context, a arguments) error {
			return c.PlaceBet(ctx, a.Operation, a.PlayerID, a.Bet)
		},
		"/startGame": func(ctx context.Context, a arguments) error {
			return c.StartGame(ctx, a.Operation, a.PlayerID, a.TableName)
		},
		"/play": func(ctx context.Context, a arguments) error {
			return c.Play(ctx, a.Operation, a.PlayerID, a.Move)
		},
		"/dealPlayer": func(ctx context.Context, a arguments) error {
			return c.DealPlayer(ctx, a.Operation, a.PlayerID)
		},
		"/dealDealer": func(ctx context.Context, a arguments) error {
			return c.DealDealer(ctx, a.Operation, a.TableName)
		},
		"/adjustBalance": func(ctx context.Context, a arguments) error {
			return c.AdjustBalance(ctx, a.Operation, a.PlayerID, a.Adjust)
		},
	} {
		handle(mux, path, func(ctx context.Context, a arguments) (any, error) { return nil, apply(ctx, a) })
	}
	handle(mux, "/lastDealtCard", func(ctx context.Context, a arguments) (Card, error) {
		return c.LastDealtCard(ctx, a.PlayerID)
	})
	handle(mux, "/lastDealtDealerCard", func(ctx context.Context, a arguments) (Card, error) {
		return c.LastDealtDealerCard(ctx, a.TableName)
	})
	handle(mux, "/readBalance", func(ctx context.Context, a arguments) (int, error) {
		return c.ReadBalance(ctx, a.PlayerID)
	})
	handle(mux, "/getPlayerName", func(ctx context.Context, a arguments) (string, error) {
		return c.GetPlayerName(ctx, a.ID)
	})
	handle(mux, "/getTableName", func(ctx context.Context, a arguments) (string, error) {
		return c.GetTableName(ctx, a.UID)
	})
	handle(mux, "/table", func(ctx context.Context, a arguments) (Table, error) { return c.Table(ctx, a.TableName) })
	handle(mux, "/chips", func(ctx context.Context, _ arguments) (Chips, error) { return c.Chips(ctx) })
	return mux
}

// handle registers a POST route that decodes the JSON arguments, invokes call and encodes its result.
func handle[T any](mux *http.ServeMux, path string, call func(context.Context, arguments) (T, error)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		var a arguments
		var result any
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&a)
		status := http.StatusBadRequest
		if err == nil {
			result, err = call(r.Context(), a)
			status = http.StatusServiceUnavailable // safe to retry, on any server
		}
		if refusal := Refusal(""); errors.As(err, &refusal) {
			status = http.StatusConflict
		}
		if err != nil {
			result = map[string]string{"error": err.Error()}
			w.WriteHeader(status)
		}
		_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
	})
}
