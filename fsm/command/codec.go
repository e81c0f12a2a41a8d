package command

import (
	"bytes"
	"fmt"

	"github.com/fxamacker/cbor/v2"
)

// maxRowItems limits the lists of a row. Some grow with a key's history, such as the versions of a
// revocation, and a node must be able to read every row that Apply has written.
const maxRowItems = 1 << 20

var (
	encMode     = newEncMode()
	commandMode = newDecMode(MaxListItems, cbor.ExtraDecErrorUnknownField)
	rowMode     = newDecMode(maxRowItems, cbor.ExtraDecErrorUnknownField)
	partMode    = newDecMode(maxRowItems, cbor.ExtraDecErrorNone)

	confirmationMode = newDecMode(maxKIDsFormat8, cbor.ExtraDecErrorUnknownField)
)

func newEncMode() cbor.EncMode {
	mode, err := cbor.CoreDetEncOptions().EncMode()
	if err != nil {
		panic(err) // the options are constants
	}
	return mode
}

func newDecMode(maxItems int, extraErrors cbor.ExtraDecErrorCond) cbor.DecMode {
	mode, err := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		ExtraReturnErrors: extraErrors,
		MaxNestedLevels:   16,
		MaxArrayElements:  maxItems,
		MaxMapPairs:       256,
	}.DecMode()
	if err != nil {
		panic(err) // the options are constants
	}
	return mode
}

// modeOf returns the decoder for the entries of a kind.
func modeOf(kind Kind) cbor.DecMode {
	if kind == KindRecordConfirmations {
		return confirmationMode
	}
	return commandMode
}

// Marshal encodes a row or a command body in deterministic CBOR (RFC 8949 section 4.2.1). It
// panics for a Go type that CBOR cannot express, which is a programming error.
func Marshal(v any) []byte {
	b, err := encMode.Marshal(v)
	if err != nil {
		panic(fmt.Errorf("encode %T: %w", v, err))
	}
	return b
}

// Unmarshal decodes only what Marshal can write: v must encode to the same bytes. So two
// nodes cannot read one row differently.
func Unmarshal(b []byte, v any) error { return unmarshal(rowMode, b, v) }

func unmarshal(mode cbor.DecMode, b []byte, v any) error {
	if err := mode.Unmarshal(b, v); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	again := sameBytes{want: b}
	if err := encMode.NewEncoder(&again).Encode(v); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	return nil
}

// sameBytes compares what is written with what was read, so that nothing keeps a copy.
type sameBytes struct{ want []byte }

func (s *sameBytes) Write(b []byte) (int, error) {
	if !bytes.Equal(b, s.want) {
		return 0, fmt.Errorf("not in deterministic form (%d bytes read, %d written back)", len(s.want), len(b))
	}
	return len(b), nil
}

// UnmarshalPart decodes only the fields that v has, for answers that read very many rows.
// Apply never uses it.
func UnmarshalPart(b []byte, v any) error {
	if err := partMode.Unmarshal(b, v); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	return nil
}
