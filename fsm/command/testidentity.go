package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits of a test identity.
const (
	maxTestNames     = 8    // DNS names, and URIs
	maxTestNameBytes = 255  // of each name, the audience and the issuer
	maxProbeKeyBytes = 1024 // an RSA-4096 key has 550
)

// TestIdentity has the names of a lifecycle.TestIdentity. From Format 9 on.
type TestIdentity struct {
	Name     string   `cbor:"1,keyasint"`
	DNS      []string `cbor:"2,keyasint,omitempty"`
	URIs     []string `cbor:"3,keyasint,omitempty"`
	Audience string   `cbor:"4,keyasint,omitempty"`
	Issuer   string   `cbor:"5,keyasint,omitempty"`
}

// TestIdentityOf returns the names of a stored identity, or nil if it is nil.
func TestIdentityOf(t *lifecycle.TestIdentity) *TestIdentity {
	if t == nil {
		return nil
	}
	return &TestIdentity{Name: t.Name, DNS: t.DNS, URIs: t.URIs, Audience: t.Audience, Issuer: t.Issuer}
}

// Equal reports whether both have the same names, or both are nil.
func (t *TestIdentity) Equal(other *TestIdentity) bool {
	if t == nil || other == nil {
		return t == other
	}
	return t.Name == other.Name && slices.Equal(t.DNS, other.DNS) && slices.Equal(t.URIs, other.URIs) &&
		t.Audience == other.Audience && t.Issuer == other.Issuer
}

// String lists the names for people.
func (t *TestIdentity) String() string {
	if t == nil {
		return "none"
	}
	parts := slices.Concat([]string{t.Name}, t.DNS, t.URIs)
	if t.Audience != "" {
		parts = append(parts, "audience "+t.Audience)
	}
	if t.Issuer != "" {
		parts = append(parts, "issuer "+t.Issuer)
	}
	return strings.Join(parts, ", ")
}

func (t *TestIdentity) check() error {
	if t == nil {
		return nil
	}
	if strings.EqualFold(t.Name, "root") {
		return errors.New("a test identity cannot be root: choose a name without privileges, such as chancery-probe")
	}
	err := cmp.Or(checkTestName("name", t.Name), count("DNS names of the test identity", len(t.DNS), maxTestNames),
		count("URIs of the test identity", len(t.URIs), maxTestNames))
	for _, name := range t.DNS {
		err = cmp.Or(err, checkTestName("DNS name", name))
	}
	for _, uri := range t.URIs {
		err = cmp.Or(err, checkTestName("URI", uri))
	}
	if t.Audience != "" {
		err = cmp.Or(err, checkTestName("audience", t.Audience))
	}
	if t.Issuer != "" {
		err = cmp.Or(err, checkTestName("issuer", t.Issuer))
	}
	return err
}

// checkTestName allows only ASCII without surrounding spaces, because a service may normalize other
// text to the name of another account.
func checkTestName(what, s string) error {
	unusual := strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
	if s == "" || len(s) > maxTestNameBytes || unusual || strings.Trim(s, " ") != s {
		return fmt.Errorf("the test identity's %s %.80q must be 1 to %d printable ASCII characters, without a space at either end", what, s, maxTestNameBytes)
	}
	return nil
}

func (in *intentLines) testIdentity(t *TestIdentity) {
	if t == nil {
		return
	}
	in.text("probe-as", t.Name)
	in.texts("probe-dns", t.DNS)
	in.texts("probe-uri", t.URIs)
	in.text("probe-audience", t.Audience)
	in.text("probe-issuer", t.Issuer)
}
