package console

import (
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/sessiondb/races"
)

type conflictsPage struct {
	admin.Conflicts
	Advice []string // paragraphs
}

func listConflicts(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	return conflictsPage{r.Admin.Conflicts(r.Context(), tenant), strings.Split(races.Advice, "\n\n")}, nil
}
