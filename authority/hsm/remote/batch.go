//go:build unix

package remote

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
)

// A request for several signatures is a request for one whose input is a list. The answer is
// a list with an element for each input: a byte, which is 1 after an error, and the signature
// or the error. Each element of a list begins with its length.

// maxList limits the inputs that are sent together. Longer ones gain nothing from sharing a frame.
const maxList = 4 << 20

func appendElement(to, b []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(to, uint32(len(b))), b...)
}

// cutElement returns the first element, which is a part of b, and the rest.
func cutElement(b []byte) (element, rest []byte, err error) {
	if len(b) < 4 {
		return nil, nil, fmt.Errorf("%w: a list that ends in a length", errFrame)
	}
	size := uint64(binary.LittleEndian.Uint32(b))
	if b = b[4:]; size > uint64(len(b)) {
		return nil, nil, fmt.Errorf("%w: a list with %d of %d bytes", errFrame, len(b), size)
	}
	return b[:size:size], b[size:], nil
}

// SignEach implements hsm.BatchSigner.
func (s *Store) SignEach(ctx context.Context, ref hsm.Ref, inputs [][]byte) ([][]byte, []error) {
	signatures, errs := make([][]byte, len(inputs)), make([]error, len(inputs))
	fail := func(from int, err error) ([][]byte, []error) {
		for i := from; i < len(errs); i++ {
			errs[i] = err
		}
		return signatures, errs
	}
	var list []byte
	for _, input := range inputs {
		// One invalid input must not affect the others, and the list must fit in a frame.
		if hsm.CheckInput(ref.Alg, input) != nil || len(list)+len(input) > maxList {
			for i := range inputs {
				signatures[i], errs[i] = s.Sign(ctx, ref, inputs[i])
			}
			return signatures, errs
		}
		list = appendElement(list, input)
	}
	answer, err := s.sign(ctx, kindSignEach, ref, list)
	if err != nil {
		return fail(0, err)
	}
	for i := range inputs {
		var element []byte
		if element, answer, err = cutElement(answer); err != nil || len(element) == 0 {
			return fail(i, fmt.Errorf("%w: %w: %d answers for %d inputs", hsm.ErrUnavailable, errFrame, i, len(inputs)))
		}
		if element[0] == 1 {
			errs[i] = parseFailure(element[1:])
		} else {
			signatures[i] = element[1:]
		}
	}
	return signatures, errs
}

// signEach handles the request in the key store's process.
func (s *server) signEach(j *job) {
	var answer []byte
	for rest := j.input; len(rest) > 0; {
		var input []byte
		var err error
		if input, rest, err = cutElement(rest); err != nil {
			s.forget(j.call)
			s.fail(j.call, err)
			return
		}
		signature, err := s.store.Sign(j.ctx, j.ref, input)
		if err != nil {
			answer = appendElement(answer, appendFailure([]byte{1}, err))
			continue
		}
		answer = binary.LittleEndian.AppendUint32(answer, uint32(1+len(signature)))
		answer = append(append(answer, 0), signature...)
	}
	s.forget(j.call)
	s.publish()
	s.tell(kindDone, j.call, answer)
}
