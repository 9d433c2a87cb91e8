package inspect

import (
	"crypto/sha256"
	"encoding/hex"

	"klatch/cluster"
	"klatch/internal/admin/agent"
	"klatch/module/proxy/internal/rules"
)

// RulesMethod reports the rules in force on a node.
var RulesMethod = cluster.Method[agent.Subject, Rules]{Name: "proxy.rules"}

// Rules identifies the cache rules in force for a tenant on one node.
type Rules struct {
	Source        rules.Source `json:"source"`
	Digest        string       `json:"digest"`        // see Digest
	OverridesFile bool         `json:"overridesFile"` // the configuration file has rules that are not in force
}

// Digest returns a short hash of rules in canonical form, for comparing nodes and for the audit log. It is empty for an
// empty text.
func Digest(canonical string) string {
	if canonical == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(canonical))
	return hex.EncodeToString(sum[:4])
}
