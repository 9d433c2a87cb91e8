package api

import (
	"net/http"
	"time"

	"go.uber.org/zap"

	"klatch/internal/web/problem"
)

// backupTimeout limits how long the copy of a store may take.
const backupTimeout = 6 * time.Hour

// getBackup sends a copy of all records of the store. If the copy fails after its first byte, the last line is missing, and the
// client sees that the copy is incomplete.
func (a *API) getBackup(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	r, cancel := within(w, r, backupTimeout)
	defer cancel()
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := &startedWriter{ResponseWriter: w}
	err := a.Backup(r.Context(), out)
	switch {
	case err == nil:
	case out.started:
		a.Logger.Warn("a backup of the store has failed", zap.Error(err))
		panic(http.ErrAbortHandler) // closes the connection, so that the client gets an error too
	default:
		problem.Problem{
			Name: "no-backup", Status: http.StatusServiceUnavailable, Title: "The store cannot be copied",
			Detail: err.Error() + ".",
		}.Write(w)
	}
}

// startedWriter knows whether a part of the answer was sent.
type startedWriter struct {
	http.ResponseWriter
	started bool
}

// Write implements io.Writer.
func (w *startedWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(p)
}
