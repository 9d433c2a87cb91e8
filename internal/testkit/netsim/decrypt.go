package netsim

import (
	"crypto/aes"
	"crypto/cipher"

	"github.com/hashicorp/memberlist"
)

// Decrypt returns the plaintext of a gossip packet, or nil if the key is wrong. It lets a [Filter] select packets by
// content.
func Decrypt(key, packet []byte) []byte {
	const version, nonce = 1, 12 // header field sizes; see memberlist's security.go
	sealed, label, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil || len(sealed) < version+nonce {
		return nil
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return nil
	}
	plain, err := gcm.Open(nil, sealed[version:version+nonce], sealed[version+nonce:], []byte(label))
	if err != nil {
		return nil
	}
	return plain
}
