package cluster

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
)

// maxKeys caps the keyring, because decrypting a message may require trying every key.
const maxKeys = 8

func newKeyring(keys [][]byte) (*memberlist.Keyring, error) {
	if err := checkKeys(keys); err != nil {
		return nil, err
	}
	return memberlist.NewKeyring(keys, keys[0])
}

// checkKeys validates keys. Its errors never include key material.
func checkKeys(keys [][]byte) error {
	if len(keys) == 0 || len(keys) > maxKeys {
		return fmt.Errorf("%w: %d gossip keys: use 1 to %d", ErrInvalid, len(keys), maxKeys)
	}
	for i, key := range keys {
		if err := memberlist.ValidateKey(key); err != nil {
			return fmt.Errorf("%w: gossip key %d has %d bytes, AES needs 16, 24 or 32", ErrInvalid, i+1, len(key))
		}
	}
	return nil
}

// SetKeys replaces the keys at run time. The first key is used for encryption, and all are tried for decryption. If any
// key is invalid, SetKeys returns ErrInvalid and leaves the keyring unchanged.
func (c *Cluster) SetKeys(keys [][]byte) error {
	if err := checkKeys(keys); err != nil {
		return err
	}
	c.rekey.Lock()
	defer c.rekey.Unlock()
	for _, key := range keys {
		if err := c.guard.ring.AddKey(key); err != nil {
			return err
		}
	}
	if err := c.guard.ring.UseKey(keys[0]); err != nil {
		return err
	}
	unwanted := func(key []byte) bool {
		return !slices.ContainsFunc(keys, func(wanted []byte) bool { return bytes.Equal(wanted, key) })
	}
	present := c.guard.ring.GetKeys()
	first := slices.IndexFunc(present, unwanted)
	if first < 0 {
		return nil
	}
	defer c.peerStreams.restart() // a stream must not outlive the key that opened it
	// memberlist removes a key by shifting the rest of its slice, which races with concurrent decryption unless the key
	// is last. Pop keys off the end back to the first unwanted one, then re-add the wanted ones. A message that needs
	// one of them in between is lost. See RemoveKey in https://github.com/hashicorp/memberlist/blob/v0.7.0/keyring.go.
	behind := slices.Clone(present[first:])
	for _, key := range slices.Backward(behind) {
		if err := c.guard.ring.RemoveKey(key); err != nil {
			return err
		}
	}
	for _, key := range slices.DeleteFunc(behind, unwanted) {
		if err := c.guard.ring.AddKey(key); err != nil {
			return err
		}
	}
	return nil
}
