package console

import (
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/sessiondb/races"
)

type conflictsPage struct {
	admin.Conflicts
	LockPaths  []string
	Advice     []string // paragraphs
	WaitAdvice string
}

func listConflicts(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	found := r.Admin.Conflicts(r.Context(), tenant)
	advice := strings.Split(races.Advice, "\n\n")
	return conflictsPage{found, races.LockPaths(found.Races), advice, races.WaitAdvice}, nil
}
