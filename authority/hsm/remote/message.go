//go:build unix

package remote

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// opening is the first message. The PIN follows it outside of the JSON, because an encoder
// keeps its buffers.
type opening struct {
	Config hsm.Config
	Level  slog.Level // of the node's log
}

func appendOpening(to []byte, o *opening, pin []byte) ([]byte, error) {
	b, err := json.Marshal(o)
	if err != nil {
		return to, fmt.Errorf("hand over the configuration of the key store: %w", err)
	}
	to = binary.LittleEndian.AppendUint32(to, uint32(len(b)))
	return append(append(to, b...), pin...), nil
}

// parseOpening reads the first message. The PIN is a part of b.
func parseOpening(b []byte) (o opening, err error) {
	if len(b) < 4 {
		return o, fmt.Errorf("%w: to open, %d bytes", errFrame, len(b))
	}
	size := binary.LittleEndian.Uint32(b)
	if b = b[4:]; uint64(size) > uint64(len(b)) {
		return o, fmt.Errorf("%w: to open, %d of %d bytes", errFrame, len(b), size)
	}
	if err := json.Unmarshal(b[:size], &o); err != nil {
		return o, fmt.Errorf("%w: %w", errFrame, err)
	}
	o.Config.PIN = b[size:]
	return o, nil
}

// request is the request of every call except signatures.
type request struct {
	Left  time.Duration `json:",omitempty"` // until its deadline; 0 = none
	ID    hsm.ObjectID
	SPKI  []byte              `json:",omitempty"`
	Label []byte              `json:",omitempty"` // people and tokens may use any bytes
	Alg   lifecycle.Algorithm `json:",omitempty"`
	Bits  int                 `json:",omitempty"`
	Note  []byte              `json:",omitempty"`

	Recipients  [][]byte     `json:",omitempty"`
	Envelope    []byte       `json:",omitempty"`
	ThroughHost bool         `json:",omitempty"`
	Reusable    hsm.ObjectID `json:",omitzero"`
	Locator     hsm.Locator  `json:",omitempty"`
}

func (r *request) spec() hsm.Spec {
	return hsm.Spec{ID: r.ID, Label: string(r.Label), Alg: r.Alg, Bits: r.Bits}
}

// result is the answer to every call except signatures.
type result struct {
	Objects []object    `json:",omitempty"`
	Note    []byte      `json:",omitempty"`
	Report  *hsm.Report `json:",omitempty"`
	Failure *failure    `json:",omitempty"` // may come with an incomplete report

	TransportKey []byte         `json:",omitempty"`
	IDs          []hsm.ObjectID `json:",omitempty"`
	Dealt        hsm.Dealt      `json:",omitzero"`

	IdentityKeys [][]byte `json:",omitempty"`

	Took time.Duration `json:",omitempty"`
}

type object struct {
	ID         hsm.ObjectID
	Label      []byte
	SPKI       []byte
	Attributes hsm.Attributes
}

func objectsOf(all []hsm.Object) []object {
	out := make([]object, len(all))
	for i, o := range all {
		out[i] = object{o.ID, []byte(o.Label), o.SPKI, o.Attributes}
	}
	return out
}

func (r *result) objects() []hsm.Object {
	out := make([]hsm.Object, len(r.Objects))
	for i, o := range r.Objects {
		out[i] = hsm.Object{ID: o.ID, Label: string(o.Label), SPKI: o.SPKI, Attributes: o.Attributes}
	}
	return out
}

// state is what the node knows without a call.
type state struct {
	Health  hsm.Health
	Refused map[string]failure // unsupported algorithms, by ability
}

// ability combines an algorithm and its key size.
func ability(alg lifecycle.Algorithm, bits int) string { return fmt.Sprintf("%s/%d", alg, bits) }

// refusals returns the unsupported combinations of a key store.
func refusals(ks hsm.KeyStore) map[string]failure {
	out := map[string]failure{}
	try := func(alg lifecycle.Algorithm, bits int) {
		if lifecycle.CheckAlgorithm(alg, bits) != nil {
			return
		}
		if err := ks.Check(alg, bits); err != nil {
			out[ability(alg, bits)] = describe(err)
		}
	}
	for _, alg := range lifecycle.Algorithms {
		if !alg.IsRSA() {
			try(alg, 0)
			continue
		}
		for bits := lifecycle.MinRSABits; bits <= lifecycle.MaxRSABits; bits += 256 {
			try(alg, bits)
		}
	}
	return out
}
