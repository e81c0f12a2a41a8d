package compose

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
)

// ReadDigest identifies the values of an object that a client has read. read is the command that
// would store those values, or nil if the object does not exist. The digest is the same whether the
// values arrived as JSON or as CBOR.
func ReadDigest(read command.Body) string {
	_, _, lines, _ := command.IntentOf(read)
	// The lines are not joined, because a falsified value can contain a line break.
	sum := sha256.Sum256(command.Marshal(lines))
	return hex.EncodeToString(sum[:])
}

// MatchesRead reports whether digest is the ReadDigest of the object that change replaces. base is
// that object as in command.Base.Content. It is false for a change that replaces no object.
func MatchesRead(digest string, change command.Body, base []byte) bool {
	profile := func(name string) bool {
		if old := new(command.SetProfile); len(base) > 0 {
			return command.Unmarshal(base, old) == nil && digest == ReadDigest(old)
		}
		if terms, ok := BuiltinProfiles()[name]; ok {
			return digest == ReadDigest(&command.SetProfile{Name: name, Terms: terms})
		}
		return digest == ReadDigest(nil)
	}
	switch c := change.(type) {
	case *command.SetProfile:
		return profile(c.Name)
	case *command.DropProfile:
		return profile(c.Name)
	}
	return slices.ContainsFunc(command.AsRead(change, base), func(read command.Body) bool { return digest == ReadDigest(read) })
}
