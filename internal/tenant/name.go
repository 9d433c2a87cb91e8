package tenant

import (
	"fmt"
	"regexp"
)

var validName = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

// reserved maps each reserved tenant name to the reason.
var reserved = map[string]string{
	"default": "it is the tenant for the hosts that the nodes' configuration lists",
	"other":   "in metrics it stands for all tenants that are not listed",
	"none":    "in metrics it stands for requests without a tenant",
	"klatch":  "the cluster itself uses it",
}

// CheckName returns an error if the name is malformed or reserved.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%w: name %.80q: use 1 to 63 of a-z, 0-9 and -", ErrInvalid, name)
	}
	if why := reserved[name]; why != "" {
		return fmt.Errorf("%w: the name %s is reserved: %s", ErrInvalid, name, why)
	}
	return nil
}
