package keyring

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Purpose describes the keys of a ring.
type Purpose struct {
	Name   string // in messages, such as "gossip key"
	Label  string // tells the digests of one ring from those of another: never change it
	File   string // in the identity directory
	Rotate string // the command that draws another key

	// Newest returns the key that the log names, nil = the first one, which no entry names.
	Newest func(*lifecycle.Cluster) *lifecycle.SharedKey

	AllNamed bool // the log names the first key too, so until then there is none to fetch

	Switch time.Duration // from then on the newest key is used; before, it is only accepted
	Retire time.Duration // after that, the older keys are no longer accepted
}

// Gossip is the ring of the keys that encrypt gossip.
var Gossip = &Purpose{
	Name:   "gossip key",
	Label:  "chancery gossip key",
	File:   string(identity.GossipKeysFile),
	Rotate: "chancery cluster rotate-gossip-key",
	Newest: func(c *lifecycle.Cluster) *lifecycle.SharedKey { return c.GossipKey },
	Switch: 30 * time.Second,
	Retire: 10 * time.Minute,
}

const keyBytes = 32

// NewKey returns a random key.
func NewKey() []byte {
	b := make([]byte, keyBytes)
	rand.Read(b) // never fails: crypto/rand ends the process instead
	return b
}

// Digest returns what the log says of a key. A key has 256 random bits and cannot be found
// from its digest.
func (p *Purpose) Digest(key []byte) []byte {
	sum := sha256.Sum256(append([]byte(p.Label+"\n"), key...))
	return sum[:]
}

func (p *Purpose) digestsOf(keys [][]byte) (out [][]byte) {
	for _, k := range keys {
		out = append(out, p.Digest(k))
	}
	return out
}

// Write is like Save for an identity directory that is not encrypted.
func (p *Purpose) Write(dir string, keys [][]byte) error { return p.Save(identity.NewStore(dir), keys) }

// Save replaces the keys in store.
func (p *Purpose) Save(store identity.Store, keys [][]byte) error {
	b, err := json.Marshal(keys)
	if err != nil {
		return fmt.Errorf("encode the %ss: %w", p.Name, err)
	}
	if err := store.WriteSecret(identity.SecretFile(p.File), b); err != nil {
		return fmt.Errorf("write the %ss: %w", p.Name, err)
	}
	return nil
}

// read returns no keys if the file is missing: the other members have them.
func (p *Purpose) read(store identity.Store) (keys [][]byte, err error) {
	b, err := store.ReadSecret(identity.SecretFile(p.File))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &keys)
	}
	if err != nil {
		return nil, fmt.Errorf("read the %ss: %w", p.Name, err)
	}
	return keys, nil
}
