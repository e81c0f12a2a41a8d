package hsm

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// Locator selects a private key that another tool created. It is a pkcs11: URI (RFC 7512)
// with an id attribute, an object attribute, or both, or the ARN of an AWS KMS key.
type Locator string

// MaxLocator is the size limit of a Locator in bytes.
const MaxLocator = 1024

var errLocatorSize = fmt.Errorf("the object URI must be at most %d bytes", MaxLocator)

// ParseLocator validates a URI and returns its canonical form. It drops the attributes that
// select a token, because each node searches its own. Errors never quote the URI, which may
// contain a PIN.
func ParseLocator(uri string) (Locator, error) {
	if arn := Locator(strings.ToLower(strings.TrimSpace(uri))); strings.HasPrefix(string(arn), "arn:") && len(arn) <= MaxLocator {
		if _, err := arn.KeyARN(); err != nil {
			return "", err
		}
		return arn, nil
	}
	id, label, err := Locator(strings.TrimSpace(uri)).Attributes()
	if err != nil {
		return "", err
	}
	var parts []string
	if id != nil {
		var encoded strings.Builder
		for _, b := range id {
			fmt.Fprintf(&encoded, "%%%02X", b)
		}
		parts = append(parts, "id="+encoded.String())
	}
	if label != nil {
		parts = append(parts, "object="+url.PathEscape(string(label)))
	}
	canonical := "pkcs11:" + strings.Join(parts, ";")
	if len(canonical) > MaxLocator {
		return "", errLocatorSize
	}
	return Locator(canonical), nil
}

// Attributes returns the CKA_ID and CKA_LABEL to search for. One of them may be nil.
func (l Locator) Attributes() (id, label []byte, err error) {
	scheme, path, _ := strings.Cut(string(l), ":")
	switch {
	case len(l) > MaxLocator:
		return nil, nil, errLocatorSize
	case scheme == "arn":
		return nil, nil, errors.New("only a node with the awskms driver can use an AWS KMS key")
	case !strings.EqualFold(scheme, "pkcs11"):
		return nil, nil, errors.New("the object must be a PKCS#11 URI, such as pkcs11:object=LABEL or pkcs11:id=%07, or the ARN of an AWS KMS key")
	case strings.Contains(path, "?"):
		return nil, nil, errors.New(`the object URI must end before "?": each node uses its configured module and PIN`)
	}
	seen := map[string]bool{}
	for attribute := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == ';' }) {
		name, encoded, _ := strings.Cut(attribute, "=")
		name = strings.ToLower(name)
		value, err := url.PathUnescape(encoded)
		if err != nil {
			return nil, nil, errors.New("the object URI has invalid percent-encoding")
		}
		switch name {
		case "id":
			id = []byte(value)
		case "object":
			label = []byte(value)
		case "type":
			if !strings.EqualFold(value, "private") {
				return nil, nil, errors.New("the object URI must select a private key: use type=private or omit the type")
			}
		case "token", "serial", "manufacturer", "model", "slot-id", "slot-description", "slot-manufacturer",
			"library-description", "library-manufacturer", "library-version":
			continue
		default:
			return nil, nil, errors.New("the object URI has an unsupported attribute: select the key with id or object")
		}
		if value == "" || seen[name] {
			return nil, nil, fmt.Errorf("%s must have exactly one value in the object URI", name)
		}
		seen[name] = true
	}
	if id == nil && label == nil {
		return nil, nil, errors.New("the object URI must have an id or object attribute")
	}
	return id, label, nil
}
