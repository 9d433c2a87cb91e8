package api

import (
	"net/http"
	"time"

	"go.uber.org/zap"

	"klatch/internal/web/problem"
)

// backupTimeout bounds the duration of a backup.
const backupTimeout = 6 * time.Hour

// getBackup streams all of the store's records. If the backup fails midway, the final line is missing, so the client
// can detect the truncation.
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
		a.Logger.Warn("store backup failed", zap.Error(err))
		panic(http.ErrAbortHandler) // abort the connection so that the client sees an error
	default:
		problem.Problem{
			Name: "no-backup", Status: http.StatusServiceUnavailable, Title: "Store backup failed",
			Detail: err.Error() + ".",
		}.Write(w)
	}
}

// startedWriter records whether any of the response has been written.
type startedWriter struct {
	http.ResponseWriter
	started bool
}

// Write implements io.Writer.
func (w *startedWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(p)
}
