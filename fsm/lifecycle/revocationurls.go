package lifecycle

import (
	"bytes"
	"slices"
	"strings"
)

var (
	oidCRLPoints           = []byte{0x55, 0x1d, 0x1f}                               // 2.5.29.31
	oidNoRevAvail          = []byte{0x55, 0x1d, 0x38}                               // 2.5.29.56
	oidAuthorityInfoAccess = []byte{0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x01, 0x01} // 1.3.6.1.5.5.7.1.1
	oidOCSPAccess          = []byte{0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x30, 0x01} // 1.3.6.1.5.5.7.48.1
)

// derConstructed is the bit of an identifier that marks an element with nested elements.
const derConstructed = 0x20

// RevocationURLs is what a certificate tells verifiers about how to check its revocation. A verifier that
// checks one certificate can check another in the same way if their values are equal.
type RevocationURLs struct {
	// CRL and OCSP are sorted and separated by spaces, because each node lists its own address first.
	// CRL omits the fallbacks for a name of all nodes.
	CRL, OCSP  string
	NoRevAvail bool // verifiers must skip the check (RFC 9608)
}

// RevocationURLsOf reads an X.509 certificate. The result is zero for an SSH certificate.
func RevocationURLsOf(raw []byte) (urls RevocationURLs) {
	var crls, responders []string
	extensions, _ := extensionsOf(raw)
	for _, extension := range elementsOf(extensions) {
		switch oid, value, _ := readExtension(extension.content); {
		case bytes.Equal(oid, oidNoRevAvail):
			urls.NoRevAvail = true
		case bytes.Equal(oid, oidCRLPoints):
			crls = urisIn(value)
		case bytes.Equal(oid, oidAuthorityInfoAccess):
			responders = ocspURLsIn(value)
		}
	}
	urls.CRL, urls.OCSP = joinSorted(withoutFallbacks(crls, responders)), joinSorted(responders)
	return urls
}

// withoutFallbacks returns only the first CRL URL if the only OCSP URL has the same base, which is then the
// name of all nodes. The other URLs are those of single voters, and change whenever a node joins or leaves.
func withoutFallbacks(crls, responders []string) []string {
	if len(responders) == 1 && len(crls) > 1 && strings.HasPrefix(crls[0], strings.TrimSuffix(responders[0], "ocsp")) {
		return crls[:1]
	}
	return crls
}

// elementsOf returns the consecutive elements of an encoding, up to the first malformed one.
func elementsOf(in []byte) (elements []element) {
	for len(in) > 0 {
		e, rest, err := readElement(in)
		if err != nil {
			break
		}
		elements = append(elements, e)
		in = rest
	}
	return elements
}

// urisIn returns the URIs among the GeneralNames of an encoding, at any depth.
func urisIn(in []byte) (uris []string) {
	for pending := elementsOf(in); len(pending) > 0; pending = pending[1:] {
		switch e := pending[0]; {
		case e.tag == derURI:
			uris = append(uris, string(e.content))
		case e.tag&derConstructed != 0:
			pending = append(pending, elementsOf(e.content)...)
		}
	}
	return uris
}

// ocspURLsIn returns the responders in the value of an authority information access extension.
func ocspURLsIn(value []byte) (urls []string) {
	list, _, _ := readTagged(value, derSequence) // a malformed list has no content
	for _, description := range elementsOf(list.content) {
		method, location, err := readTagged(description.content, derOID)
		if err == nil && bytes.Equal(method.content, oidOCSPAccess) {
			urls = append(urls, urisIn(location)...)
		}
	}
	return urls
}

func joinSorted(urls []string) string {
	slices.Sort(urls)
	return strings.Join(urls, " ")
}
