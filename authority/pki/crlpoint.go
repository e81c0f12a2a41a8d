package pki

import (
	"crypto/x509/pkix"
	"encoding/asn1"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"
)

var oidCRLPoints = asn1.ObjectIdentifier{2, 5, 29, 31}

// CRLPoint encodes one CRL with several addresses: one distribution point with several names
// (RFC 5280 section 4.2.1.13). crypto/x509 would write one point for each address, which
// means several CRLs. Java then fails if the first address is unreachable.
func CRLPoint(urls []string) pkix.Extension {
	var b cryptobyte.Builder
	constructed := func(n uint8) cbasn1.Tag { return cbasn1.Tag(n).ContextSpecific().Constructed() }
	b.AddASN1(cbasn1.SEQUENCE, func(points *cryptobyte.Builder) {
		points.AddASN1(cbasn1.SEQUENCE, func(point *cryptobyte.Builder) {
			point.AddASN1(constructed(0), func(name *cryptobyte.Builder) {
				name.AddASN1(constructed(0), func(full *cryptobyte.Builder) {
					for _, url := range urls {
						full.AddASN1(cbasn1.Tag(6).ContextSpecific(), func(uri *cryptobyte.Builder) { uri.AddBytes([]byte(url)) })
					}
				})
			})
		})
	})
	return pkix.Extension{Id: oidCRLPoints, Value: b.BytesOrPanic()} // it only panics after a wrong use of the builder
}
