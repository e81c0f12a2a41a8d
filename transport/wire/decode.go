package wire

import (
	"bytes"
	"fmt"
	"io"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Decode reads one JSON object of at most limit bytes into v, a pointer to a struct of this
// package. It refuses unknown fields, wrong types, data after the object, a name that occurs
// twice, names of the outer object in another spelling than the documented one, text that is
// not UTF-8, and nesting deeper than MaxDepth. An empty body counts as {}. The error is
// an *Error with the code malformed or too_large, or that of the reader.
func Decode(r io.Reader, limit int64, v any) error {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return fmt.Errorf("read the body: %w", err)
	}
	return DecodeBytes(b, limit, v)
}

// DecodeBytes is Decode for a body that was read before.
func DecodeBytes(b []byte, limit int64, v any) error {
	if int64(len(b)) > limit {
		return Errorf(TooLarge, "the body has more than %d bytes", limit)
	}
	if len(bytes.TrimLeft(b, " \t\r\n")) == 0 {
		return nil
	}
	return decodeBytes(b, v, true)
}

// DecodeClaims reads the payload of a statement. It is as strict as Decode, but accepts
// unknown fields, because newer servers add some.
func DecodeClaims(b []byte, v any) error {
	if len(bytes.TrimLeft(b, " \t\r\n")) == 0 {
		return Errorf(Malformed, "there is no JSON object")
	}
	return decodeBytes(b, v, false)
}

func decodeBytes(b []byte, v any, strict bool) error {
	problem := userinput.CheckJSONObject(b, MaxDepth)
	if problem == nil {
		problem = userinput.DecodeJSON(b, v, strict)
	}
	if problem == nil {
		return nil
	}
	e := Errorf(Malformed, "at byte %d, the body %s", problem.Offset, problem.Cause)
	if problem.Unknown {
		e.Message = fmt.Sprintf("unknown field %q", problem.Field)
		e.Unrecognized = true
	}
	if problem.Remedy != "" {
		e.Message += ": " + problem.Remedy
	}
	return e
}
