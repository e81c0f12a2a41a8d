package certfile

import (
	"encoding/asn1"
	"encoding/binary"
	"slices"
	"unicode/utf16"

	"github.com/chancery-project/chancery/cmd/internal/certfile/internal/pbe"
)

var oidFriendlyName = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 20}

// anyBag is a SafeBag of any type.
type anyBag = keyBag

type friendlyName struct {
	Type   asn1.ObjectIdentifier
	Values []asn1.RawValue `asn1:"set"`
}

// AddAlias gives an alias to the key and its certificate in a new PKCS#12 file, because go-pkcs12
// cannot. Java calls a key without one "1".
func AddAlias(der []byte, password, alias string) ([]byte, error) {
	attribute, err := asn1.Marshal(friendlyName{oidFriendlyName, []asn1.RawValue{{Tag: asn1.TagBMPString, Bytes: encodeUTF16(alias)}}})
	if err != nil {
		return nil, err
	}
	store, err := openPKCS12(der, password)
	if err != nil {
		return nil, err
	}
	changed := map[int]bool{}
	for i, s := range store.safes {
		for j, raw := range s.bags {
			var bag anyBag
			if err := pbe.Unmarshal(raw.FullBytes, &bag); err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(bag.Attributes, func(a asn1.RawValue) bool { return typeOf(a).Equal(oidLocalKeyID) }) {
				continue // a CA certificate
			}
			bag.Attributes = append(bag.Attributes, asn1.RawValue{FullBytes: attribute})
			if s.bags[j].FullBytes, err = asn1.Marshal(bag); err != nil {
				return nil, err
			}
			changed[i] = true
		}
	}
	return store.marshal(changed, password)
}

// Alias returns the alias of the private key in a PKCS#12 file, or "" if it has none or cannot be
// read. The caller must have read the file with keyfile.Parse, which limits the cost of opening it.
func Alias(der []byte, password string) string {
	store, err := openPKCS12(der, password)
	if err != nil {
		return ""
	}
	for _, s := range store.safes {
		for _, raw := range s.bags {
			var bag keyBag
			if !isKeyBag(raw) || pbe.Unmarshal(raw.FullBytes, &bag) != nil {
				continue
			}
			for _, attribute := range bag.Attributes {
				var name friendlyName
				if pbe.Unmarshal(attribute.FullBytes, &name) == nil && name.Type.Equal(oidFriendlyName) && len(name.Values) == 1 {
					return decodeUTF16(name.Values[0].Bytes)
				}
			}
		}
	}
	return ""
}

// encodeUTF16 encodes a BMPString as Java does.
func encodeUTF16(text string) (out []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		out = binary.BigEndian.AppendUint16(out, unit)
	}
	return out
}

// decodeUTF16 decodes a BMPString as Java does. encoding/asn1 refuses surrogate pairs.
func decodeUTF16(text []byte) string {
	units := make([]uint16, len(text)/2)
	for i := range units {
		units[i] = binary.BigEndian.Uint16(text[2*i:])
	}
	return string(utf16.Decode(units))
}
