package secret

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// VariableName is the environment variable that can hold the cluster secret.
const VariableName = "KLATCH_SECRET"

// minVariableLength is the fewest characters of a secret that is not in the form of [Secret.Encode].
const minVariableLength = 32

// Variable is the value of [VariableName]: secrets with commas or spaces between them. Nodes use the first secret and
// accept all of them. Each is a line of a secret file, or any other random text, as hosting platforms generate it.
type Variable string

// String masks the secrets.
func (Variable) String() string { return "(secret)" }

// GoString masks the secrets in %#v.
func (Variable) GoString() string { return "(secret)" }

// Load returns the secrets. On success, it returns at least one.
func (v Variable) Load() (secrets []Secret, _ error) {
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	for text := range strings.FieldsFuncSeq(string(v), isSeparator) {
		text = strings.Trim(text, `"'`) // docker run --env-file keeps quotes
		s, err := Parse(text)
		if err != nil {
			s = Secret{sha256.Sum256([]byte(text))}
		}
		if len(text) < minVariableLength {
			secrets = nil
			break
		}
		secrets = append(secrets, s)
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("%s needs at least %d random characters without commas or spaces; "+
			"make them with: head -c 32 /dev/urandom | base64", VariableName, minVariableLength)
	}
	return secrets, nil
}

// Save fails, because the next node would start with the old secrets.
func (Variable) Save([]Secret) error {
	return errors.New("the secret comes from " + VariableName + ", so change it there, in three deployments: " +
		"to OLD,NEW, then to NEW,OLD, and then to NEW")
}
