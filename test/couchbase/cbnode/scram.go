package cbnode

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"strings"
)

// scramHashes are the SCRAM mechanisms of the server, by name.
var scramHashes = map[string]func() hash.Hash{
	"SCRAM-SHA512": sha512.New, "SCRAM-SHA256": sha256.New, "SCRAM-SHA1": sha1.New,
}

// scramIterations is much lower than on a real server (15,000), because the password is not secret here and tests
// connect often.
const scramIterations = 64

// scramConversation is the server side of a SCRAM exchange (RFC 5802).
type scramConversation struct {
	newHash     func() hash.Hash
	user        string
	password    string
	clientFirst string
	serverFirst string
	nonce       string
	salt        []byte
}

// startScram handles the client-first message and prepares the challenge. passwordOf must return a random password for
// an unknown user, so that the client gets the same error as for a wrong password.
func startScram(
	newHash func() hash.Hash, message []byte, passwordOf func(user string) string,
) (*scramConversation, error) {
	bare, ok := strings.CutPrefix(string(message), "n,,")
	if !ok {
		return nil, fmt.Errorf("the first message %q has no header n,,", message)
	}
	name, nonce, ok := strings.Cut(bare, ",r=")
	name, named := strings.CutPrefix(name, "n=")
	if !ok || !named || nonce == "" {
		return nil, fmt.Errorf("the first message %q has no name and nonce", message)
	}
	c := &scramConversation{newHash: newHash, clientFirst: bare, nonce: nonce + rand.Text(), salt: []byte(rand.Text())}
	c.user = strings.NewReplacer("=2C", ",", "=3D", "=").Replace(name)
	c.password = passwordOf(c.user)
	c.serverFirst = fmt.Sprintf("r=%s,s=%s,i=%d", c.nonce, base64.StdEncoding.EncodeToString(c.salt), scramIterations)
	return c, nil
}

// finish verifies the client proof and returns the server signature.
func (c *scramConversation) finish(message []byte) ([]byte, error) {
	withoutProof, proof, ok := strings.Cut(string(message), ",p=")
	if !ok || withoutProof != "c=biws,r="+c.nonce {
		return nil, fmt.Errorf("the last message %q does not continue this conversation", message)
	}
	got, err := base64.StdEncoding.DecodeString(proof)
	if err != nil {
		return nil, fmt.Errorf("the proof in %q: %w", message, err)
	}
	salted, err := pbkdf2.Key(c.newHash, c.password, c.salt, scramIterations, c.newHash().Size())
	if err != nil {
		return nil, err
	}
	conversation := c.clientFirst + "," + c.serverFirst + "," + withoutProof
	clientKey := c.sign(salted, "Client Key")
	storedKey := c.newHash()
	storedKey.Write(clientKey)
	want := c.sign(storedKey.Sum(nil), conversation)
	for i := range want {
		want[i] ^= clientKey[i]
	}
	if !hmac.Equal(got, want) {
		return nil, fmt.Errorf("wrong password of %q", c.user)
	}
	signature := c.sign(c.sign(salted, "Server Key"), conversation)
	return []byte("v=" + base64.StdEncoding.EncodeToString(signature)), nil
}

func (c *scramConversation) sign(key []byte, text string) []byte {
	mac := hmac.New(c.newHash, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
