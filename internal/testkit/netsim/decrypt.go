package netsim

import (
	"crypto/aes"
	"crypto/cipher"

	"github.com/hashicorp/memberlist"
)

// Decrypt returns the content of a packet that a cluster node has sent. A [Filter] can use it to choose packets by their
// content. Decrypt returns nil if the key is wrong.
func Decrypt(key, packet []byte) []byte {
	const version, nonce = 1, 12 // the sizes of the fields before the encrypted part; see memberlist's security.go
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
