package rules

// Explain returns the labels of the rules that apply to a request, and that of the rule that keeps it out of the cache,
// if any. outcome is the result of [Effect.Respond], or nil to leave out the rules that depend on the response.
func (e *Effect) Explain(outcome *Outcome) (applied []string, preventing string) {
	if e == nil {
		return nil, ""
	}
	var bypass, maxTTL, ttl *rule // the last to set each
	for i, r := range e.list.rules {
		if !e.matched.has(i) || r.onResponse() && (outcome == nil || !outcome.matched.has(i)) {
			continue
		}
		applied = append(applied, r.label)
		if r.Bypass != nil {
			bypass = r
		}
		if r.MaxTTL != nil {
			maxTTL = r
		}
		if r.TTL != nil {
			ttl = r
		}
	}
	switch {
	case bypass != nil && *bypass.Bypass:
		preventing = bypass.label
	case maxTTL != nil && maxTTL.MaxTTL.value == 0:
		preventing = maxTTL.label
	case ttl != nil && ttl.TTL.value == 0:
		preventing = ttl.label
	}
	return applied, preventing
}
