package console

import "klatch/internal/admin/page"

func listConflicts(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	return r.Admin.Conflicts(r.Context(), tenant), nil
}
