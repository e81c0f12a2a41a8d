package audit

import "bytes"

// rawRecord holds the fields of a line that sealing needs. They point into the line and are
// still escaped.
type rawRecord struct {
	seq, index uint64
	prev, hash []byte
	body       []byte // what appendBody wrote
	keyPair    []byte // the key, version and kid members together

	at, kind, principal, kid, requestID, detail, digest []byte
}

// scanLine splits a line, including its newline, into r. Unlike parseLine, it does not allocate,
// and it checks neither the hash nor that the encoding is canonical.
func scanLine(line []byte, r *rawRecord) error {
	c := cursor{rest: line}
	c.literal(`{"seq":`)
	r.seq = c.number()
	r.prev = c.rawMember(`,"prev":"`)
	body := c.rest
	r.at = c.rawMember(`,"at":"`)
	c.rawMember(`,"node":"`)
	r.kind = c.rawMember(`,"kind":"`)
	r.principal = c.rawMember(`,"principal":"`)
	c.rawMember(`,"person_id":"`)
	c.rawMember(`,"verb":"`)
	keyPair := c.rest
	c.rawMember(`,"key":"`)
	c.optionalNumber(`,"version":`)
	r.kid = c.rawMember(`,"kid":"`)
	r.keyPair = keyPair[:len(keyPair)-len(c.rest)]
	r.requestID = c.rawMember(`,"request_id":"`)
	c.rawMember(`,"remote":"`)
	c.literal(`,"allowed":`)
	c.boolean()
	c.rawMember(`,"code":"`)
	r.detail = c.rawMember(`,"detail":"`)
	r.digest = c.rawMember(`,"digest":"`)
	r.index = c.optionalNumber(`,"index":`)
	r.body = body[:len(body)-len(c.rest)]
	r.hash = c.rawMember(`,"hash":"`)
	c.literal("}\n")
	if c.failed || len(c.rest) > 0 || len(r.at) != len(instantLayout) || len(r.prev) != len(zeroHash) || len(r.hash) != len(zeroHash) {
		return errLineForm
	}
	return nil
}

// rawMember returns the escaped value of an optional string member. start ends with the opening
// quote.
func (c *cursor) rawMember(start string) []byte {
	if !c.has(start) {
		return nil
	}
	for end := 0; ; end++ {
		n := bytes.IndexByte(c.rest[end:], '"')
		if n < 0 {
			c.failed = true
			return nil
		}
		end += n
		backslashes := 0
		for backslashes < end && c.rest[end-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			value := c.rest[:end]
			c.rest = c.rest[end+1:]
			return value
		}
	}
}
