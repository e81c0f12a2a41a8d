package lifecycle

import "slices"

// EmptyIDPKeys returns the stored form of an empty key set. Log entries require at least one
// key, so it is a placeholder that is not valid DER. Nodes of every release skip such a key when
// they verify a token, so the withdrawal also takes effect during a rolling upgrade.
func EmptyIDPKeys() []IDPKey { return []IDPKey{{SPKI: []byte("none")}} }

// PublicKeys returns the provider's keys, or nil if it has withdrawn all of them.
func (p *IDP) PublicKeys() []IDPKey {
	if slices.EqualFunc(p.Keys, EmptyIDPKeys(), IDPKey.Same) {
		return nil
	}
	return p.Keys
}
