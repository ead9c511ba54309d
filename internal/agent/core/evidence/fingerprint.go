package evidence

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
)

// Fingerprint returns a short hash of v's JSON encoding. It panics if v cannot be encoded.
func Fingerprint(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // plain strings and numbers
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
