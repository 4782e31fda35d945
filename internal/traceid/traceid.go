// Package traceid derives the IDs of a move's trace from the move's ID. So both nodes, their logs, a restarted agent and the
// command line agree on them without exchanging anything. Agents of different releases must agree too: never change the result.
package traceid

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Trace returns the ID of a move's trace. Its retries have the same one.
func Trace(move string) [16]byte {
	sum := sha256.Sum256([]byte(FirstAttempt(move)))
	return [16]byte(sum[:16])
}

// Span returns the ID of the span that covers one attempt of a move at its source.
func Span(move string) [8]byte {
	sum := sha256.Sum256([]byte(move))
	return [8]byte(sum[16:24])
}

// Hex returns [Trace] as users see it. It returns "" for an ID that is not a move's, such as that of a checkpoint's restore.
func Hex(move string) string {
	if !strings.HasPrefix(move, "m-") {
		return ""
	}
	id := Trace(move)
	return hex.EncodeToString(id[:])
}

// FirstAttempt returns the ID of the original move, given its own ID or that of a retry.
func FirstAttempt(move string) string {
	first, _, _ := strings.Cut(move, ".")
	return first
}
