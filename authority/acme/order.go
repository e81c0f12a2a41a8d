package acme

import (
	"bytes"
	"compress/flate"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Identifier is a name as the protocol writes it.
type Identifier struct {
	Type  string `json:"type"` // dns or ip
	Value string `json:"value"`
}

// order is what somebody was promised a certificate for. It is written into its own URL.
type order struct {
	Account  string            `cbor:"1,keyasint"`
	Issuer   string            `cbor:"2,keyasint"`
	Profile  string            `cbor:"3,keyasint"`
	At       lifecycle.Instant `cbor:"4,keyasint"`
	Names    []string          `cbor:"5,keyasint"` // as they were asked for; an IP address reads as one
	Random   []byte            `cbor:"6,keyasint"` // tells it from others with the same names
	Replaces []byte            `cbor:"7,keyasint,omitempty"`
	NotAfter lifecycle.Instant `cbor:"8,keyasint,omitempty"` // 0 = the profile's default

	// ReplacesUntracked is the client's "replaces" if the certificate has no row. RFC 9773 section 5
	// requires that the order shows it.
	ReplacesUntracked string `cbor:"9,keyasint,omitempty"`
}

const (
	// orderLife is half of what the log remembers a request for: as long as an order is
	// known, so is its certificate.
	orderLife = 12 * lifecycle.Hour
	// maxOrderText is how long an order may be in a URL.
	maxOrderText = 2000
	maxOrder     = 64 << 10 // when it is unpacked
)

func newOrder() order {
	o := order{Random: make([]byte, 8)}
	rand.Read(o.Random) // never fails: crypto/rand ends the process instead
	return o
}

// An order in its URL begins with how the rest is written.
const (
	plainOrder  = 0
	packedOrder = 1 // by compress/flate
)

// fewBytes is the length from which packing pays: a compressor costs more than a signature.
const fewBytes = 512

// writeOrder writes an order for its URL. The host names of one service have most of their
// text in common, so a long one is packed.
func (d *Service) writeOrder(o *order) (string, error) {
	data := command.Marshal(o)
	out := bytes.NewBuffer([]byte{plainOrder})
	if len(data) < fewBytes {
		out.Write(data)
	} else if err := pack(out, data); err != nil {
		return "", fmt.Errorf("pack an order: %w", err)
	}
	text, err := d.secrets.authenticate("order", out.Bytes())
	if err == nil && len(text) > maxOrderText {
		return "", refuse(RejectedIdentifier, "%d names are too long for one order: ask for fewer in one certificate", len(o.Names))
	}
	return text, err
}

func pack(out *bytes.Buffer, data []byte) error {
	out.Bytes()[0] = packedOrder
	w, err := flate.NewWriter(out, flate.BestCompression)
	if err == nil {
		_, err = w.Write(data)
	}
	if err == nil {
		err = w.Close()
	}
	return err
}

func unpack(data []byte) ([]byte, error) {
	if len(data) == 0 || data[0] > packedOrder {
		return nil, errors.New("unknown form")
	}
	if data[0] == plainOrder {
		return data[1:], nil
	}
	return io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(data[1:])), maxOrder))
}

// readOrder reads an order that the sender was given.
func (d *Service) readOrder(s *sender, text string) (*order, error) {
	packed, _, ok := d.secrets.verify("order", text)
	if !ok {
		return nil, refuse(NotFound, "there is no such order")
	}
	b, err := unpack(packed)
	o := new(order)
	if err == nil {
		err = command.Unmarshal(b, o)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("read an order: %w", err)
	case s.account == nil || o.Account != s.account.ID || o.Issuer != string(s.account.Account.Issuer):
		return nil, refuse(Unauthorized, "the order is another account's")
	case d.now() >= o.ends():
		return nil, refuse(NotFound, "the order ended at %s: make another", o.ends())
	}
	return o, nil
}

func (o *order) ends() lifecycle.Instant { return o.At.Add(orderLife) }

// requestID is the same however often the order is finalized: so is the certificate.
func (o *order) requestID(attempt int) string {
	sum := sha256.Sum256(append(command.Marshal(o), byte(attempt)))
	id := uuid.UUID(sum[:16])
	for i := range 6 {
		id[i] = byte(uint64(o.At) >> (40 - 8*i))
	}
	id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80 // version 7, RFC 9562
	return id.String()
}

// names are what the certificate is for.
func (o *order) names() (n pki.Names) {
	for _, s := range o.Names {
		if isIP(s) {
			n.IPs = append(n.IPs, s)
		} else {
			n.DNS = append(n.DNS, s)
		}
	}
	return n
}

func isIP(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}

func identifier(name string) Identifier {
	if isIP(name) {
		return Identifier{"ip", name}
	}
	return Identifier{"dns", name}
}

// readCSR reads a certificate request, and refuses one that is not for exactly the names of the
// order. A common name counts as a name.
func (o *order) readCSR(csr []byte) (*pki.Request, error) {
	r, err := pki.ParseCSR(csr)
	if err != nil {
		return nil, refuse(BadCSR, "%v", err)
	}
	if n := r.Names; len(n.URIs)+len(n.Emails)+len(n.UPNs) > 0 {
		return nil, refuse(BadCSR, "the request asks for URIs, email addresses or UPNs, which no order is for")
	}
	if r.AsksForCertSign() {
		return nil, refuse(BadCSR, "the request asks for a CA certificate (keyCertSign), which ACME does not issue: use chancery cert sign with a CA profile")
	}
	asked := r.Names
	if r.CommonName != "" && isIP(r.CommonName) {
		asked.IPs = append(asked.IPs, r.CommonName)
	} else if r.CommonName != "" {
		asked.DNS = append(asked.DNS, r.CommonName)
	}
	got, err := asked.Normalize()
	if err != nil {
		return nil, refuse(BadCSR, "%v", err)
	}
	want, err := o.names().Normalize()
	if err != nil {
		return nil, err
	}
	if a, b := namesOnlyIn(got, want), namesOnlyIn(want, got); len(a)+len(b) > 0 {
		return nil, refuse(BadCSR, "the request is for other names than its order: %s", differences(a, b))
	}
	return r, nil
}

// namesOnlyIn lists what a has and b has not.
func namesOnlyIn(a, b pki.Names) (out []string) {
	have := map[string]bool{}
	for _, s := range append(append([]string(nil), b.DNS...), b.IPs...) {
		have[s] = true
	}
	for _, s := range append(append([]string(nil), a.DNS...), a.IPs...) {
		if !have[s] {
			out = append(out, s)
		}
	}
	return out
}

func differences(added, missing []string) string {
	var parts []string
	if len(added) > 0 {
		parts = append(parts, "it adds "+strings.Join(added, ", "))
	}
	if len(missing) > 0 {
		parts = append(parts, "it lacks "+strings.Join(missing, ", "))
	}
	return strings.Join(parts, "; ")
}
