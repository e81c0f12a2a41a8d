package publish

import (
	"encoding/pem"
	"fmt"
	"strings"

	"filippo.io/mldsa"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Format is an encoding of public keys.
type Format string

const (
	PEM  Format = "pem"  // PKIX "PUBLIC KEY" blocks (RFC 7468), one after another
	DER  Format = "der"  // one SubjectPublicKeyInfo
	JWKS Format = "jwks" // canonical JWK Set
	SSH  Format = "ssh"  // authorized_keys lines
)

// MinKIDPrefix is the shortest prefix that can replace a whole kid.
const MinKIDPrefix = 8

// Selection selects public keys of a key. The zero Selection is its trust set.
type Selection struct {
	Version uint64           // 0 = all
	KID     string           // a whole kid, or a prefix of at least MinKIDPrefix characters
	Node    lifecycle.NodeID // "" = all
	// Untrusted also selects keys outside the trust set, for the investigation of an
	// incident. It must be false for everything that is served as a trust anchor.
	Untrusted bool
}

func (s Selection) matches(i *lifecycle.Instance) bool {
	switch {
	case i.KID == "",
		s.Version != 0 && s.Version != i.Version,
		s.Node != "" && s.Node != i.Node,
		s.KID != "" && (len(s.KID) < MinKIDPrefix || !strings.HasPrefix(i.KID, s.KID)):
		return false
	}
	return true
}

// Select returns the selected instances, sorted by version and node.
func Select(view *state.View, name lifecycle.KeyID, s Selection) ([]*lifecycle.Instance, error) {
	if view.Key(name) == nil {
		return nil, fmt.Errorf("%w: %s", ErrNoKey, name)
	}
	s.KID = view.ResolveKID(name, s.KID)
	var out []*lifecycle.Instance
	withheld := 0
	for _, v := range view.Versions(name) {
		for _, i := range view.Instances(name, v.Number) {
			switch {
			case !s.matches(i):
			case !s.Untrusted && !i.InTrustSet(v):
				withheld++
			case len(out) == 0 || out[len(out)-1].KID != i.KID: // a shared key is listed once
				out = append(out, i)
			}
		}
	}
	switch {
	case len(out) == 0 && withheld > 0:
		return nil, fmt.Errorf("%w: key %s, %d withheld", ErrUntrusted, name, withheld)
	case len(out) == 0:
		return nil, fmt.Errorf("%w: key %s", ErrNoInstance, name)
	}
	return out, nil
}

// Export encodes the selected public keys. PEM and SSH list the active version first, because most
// programs read only one key. DER can hold only one, so it returns ErrSeveral for more.
func Export(view *state.View, name lifecycle.KeyID, s Selection, f Format) ([]byte, error) {
	found, err := Select(view, name, s)
	if err != nil {
		return nil, err
	}
	switch f {
	case DER:
		if len(found) > 1 {
			return nil, fmt.Errorf("%w (%d of key %s)", ErrSeveral, len(found), name)
		}
		return append([]byte(nil), found[0].SPKI...), nil
	case PEM:
		var out []byte
		for _, i := range activeFirst(view.Key(name), found) {
			out = append(out, EncodePEM(i.SPKI)...)
		}
		return out, nil
	case SSH:
		var out []byte
		for _, i := range activeFirst(view.Key(name), found) {
			line, err := AuthorizedKey(i.SPKI, fmt.Sprintf("%s/%d %s", name, i.Version, i.KID))
			if err != nil {
				return nil, err
			}
			out = append(out, line...)
		}
		return out, nil
	case JWKS:
		entries := make([]entry, len(found))
		for n, i := range found {
			entries[n] = newEntry(view, view.Key(name), i)
		}
		set, err := build(name, entries, cachePlan{})
		if err != nil {
			return nil, err
		}
		return set.JWKS, nil
	}
	return nil, fmt.Errorf("%w, not %q", ErrFormat, string(f))
}

// activeFirst returns the instances of the key's active version, and then the others in their order.
func activeFirst(k *lifecycle.Key, instances []*lifecycle.Instance) []*lifecycle.Instance {
	var active, others []*lifecycle.Instance
	for _, i := range instances {
		if i.Version == k.Active {
			active = append(active, i)
		} else {
			others = append(others, i)
		}
	}
	return append(active, others...)
}

// EncodePEM returns a SubjectPublicKeyInfo in PEM.
func EncodePEM(spki []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki})
}

// AuthorizedKey returns the authorized_keys line of a SubjectPublicKeyInfo with its newline
// (sshd(8); RFC 4253, 5656, 8709). comment must not contain a newline.
func AuthorizedKey(spki []byte, comment string) ([]byte, error) {
	key, err := sshKey(spki)
	if err != nil {
		return nil, err
	}
	line := strings.TrimSuffix(string(ssh.MarshalAuthorizedKey(key)), "\n")
	if comment = strings.NewReplacer("\n", " ", "\r", " ").Replace(comment); comment != "" {
		line += " " + comment
	}
	return []byte(line + "\n"), nil
}

func sshKey(spki []byte) (ssh.PublicKey, error) {
	pub, err := hsm.ParseSPKI(spki)
	if err != nil {
		return nil, err
	}
	if _, ok := pub.(*mldsa.PublicKey); ok {
		return nil, ErrNotSSH
	}
	key, err := ssh.NewPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("encode SSH key: %w", err)
	}
	return key, nil
}
