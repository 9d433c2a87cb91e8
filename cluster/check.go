package cluster

// CheckBind returns the error of [Listen] for a malformed bind address, and opens nothing.
func CheckBind(bind string) error {
	_, err := parseBind(bind)
	return err
}

// CheckLabel returns the error of [New] for an invalid [Options.Label].
func CheckLabel(label string) error {
	_, err := Options{Name: "any", Incarnation: 1, Label: label}.complete()
	return err
}

// CheckKeys returns the error of [New] for invalid [Options.Keys].
func CheckKeys(keys [][]byte) error { return checkKeys(keys) }
