//go:build linux && cgo

package main

import (
	"bytes"
	"fmt"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// question is what is asked about one certificate by OCSP.
type question struct {
	der []byte
}

func (p *pkiCluster) question(b *bench, serial string) (*question, error) {
	c, err := p.client.Certificate(b.ctx, serial)
	if err != nil {
		return nil, fmt.Errorf("get certificate %s: %w", serial, err)
	}
	leaf, err := userinput.Leaf("the answer", []byte(c.PEM))
	if err != nil {
		return nil, err
	}
	chain, err := userinput.Certificates("the answer", []byte(c.ChainPEM))
	if err != nil {
		return nil, err
	}
	q := &question{}
	if q.der, err = xocsp.CreateRequest(leaf, chain[0], nil); err != nil {
		return nil, fmt.Errorf("make an OCSP request: %w", err)
	}
	return q, nil
}

// post renders the request with a nonce; nil = without.
func (q *question) post(t *target, nonce []byte) []byte {
	body := q.der
	if nonce != nil {
		body = q.withNonce(nonce)
	}
	var r bytes.Buffer
	fmt.Fprintf(&r, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", wire.PathOCSP, t.address, wire.TypeOCSPRequest, len(body), body)
	return r.Bytes()
}

var oidNonce = []byte{0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x30, 0x01, 0x02} // RFC 9654

// withNonce adds requestExtensions, which the encoder used here does not know.
func (q *question) withNonce(nonce []byte) []byte {
	var outer, tbs cryptobyte.String
	in := cryptobyte.String(q.der)
	if !in.ReadASN1(&outer, asn1.SEQUENCE) || !outer.ReadASN1(&tbs, asn1.SEQUENCE) {
		panic("an OCSP request that was just encoded cannot be read")
	}
	tag := func(b *cryptobyte.Builder, t asn1.Tag, f func(*cryptobyte.Builder)) { b.AddASN1(t, f) }
	var b cryptobyte.Builder
	tag(&b, asn1.SEQUENCE, func(b *cryptobyte.Builder) {
		tag(b, asn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddBytes(tbs)
			tag(b, asn1.Tag(2).ContextSpecific().Constructed(), func(b *cryptobyte.Builder) {
				tag(b, asn1.SEQUENCE, func(b *cryptobyte.Builder) {
					tag(b, asn1.SEQUENCE, func(b *cryptobyte.Builder) {
						tag(b, asn1.OBJECT_IDENTIFIER, func(b *cryptobyte.Builder) { b.AddBytes(oidNonce) })
						tag(b, asn1.OCTET_STRING, func(b *cryptobyte.Builder) { b.AddASN1OctetString(nonce) })
					})
				})
			})
		})
	})
	return b.BytesOrPanic()
}
