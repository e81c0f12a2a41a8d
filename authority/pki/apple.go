package pki

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// appleMaxValidity is the longest time from notBefore to notAfter that iOS and macOS accept for a TLS
// server below a private root. Apple documents 825 days, and its verifier allows one more hour.
const appleMaxValidity = 825*lifecycle.Day + lifecycle.Hour

const appleLimit = "Apple's platforms, such as iOS and macOS, reject a server certificate that lasts more than 825 days"

func appleWarnings(c *x509.Certificate) []string {
	validity := c.NotAfter.Sub(c.NotBefore)
	if c.IsCA || !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || validity <= time.Duration(appleMaxValidity)*time.Millisecond {
		return nil
	}
	return []string{fmt.Sprintf("%s, and this one lasts until %s: if they must accept it, request a shorter lifetime", appleLimit, c.NotAfter.Format(time.DateOnly))}
}

// ProfileWarnings reports the likely mistakes in a valid and complete profile.
func ProfileWarnings(t *lifecycle.ProfileTerms) []string {
	warnings := RuleWarnings(t.Names)
	if t.CA == nil && slices.Contains(t.ExtendedUsage, "serverAuth") && t.MaxValidity+t.Backdate > appleMaxValidity {
		warnings = append(warnings, fmt.Sprintf("%s, and this profile allows %s plus a backdate of %s: if they must accept its certificates, lower max_validity",
			appleLimit, t.MaxValidity, t.Backdate))
	}
	return warnings
}
