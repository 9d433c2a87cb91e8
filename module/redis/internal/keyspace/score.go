package keyspace

import (
	"encoding/binary"
	"math"
)

const (
	// ScoreBytes is the length of an encoded score.
	ScoreBytes = 8
	signBit    = 1 << 63
)

// AppendScore appends an encoding of score that sorts bytewise as the scores do. Negative zero becomes zero.
func AppendScore(to []byte, score float64) []byte {
	bits := math.Float64bits(score) | signBit
	if score < 0 {
		bits = ^bits
	}
	return binary.BigEndian.AppendUint64(to, bits)
}

// DecodeScore is the inverse of AppendScore.
func DecodeScore(encoded []byte) float64 {
	bits := binary.BigEndian.Uint64(encoded)
	if bits&signBit == 0 {
		return math.Float64frombits(^bits)
	}
	return math.Float64frombits(bits &^ signBit)
}
