package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/internal/verifier"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A URLGroup stands for the revoked certificates of one CA key that have the same revocation URLs.
type URLGroup = verifier.URLGroup

// URLGroups has at most one URLGroup for each CA key and set of URLs.
type URLGroups = verifier.URLGroups

// URLGroupsWith adds a revoked X.509 certificate to groups, which it does not modify. index is the entry
// that put the certificate on the list of the CA key kid. It ignores an SSH certificate, and a raw that is nil.
func URLGroupsWith(groups URLGroups, raw []byte, kid string, index uint64) URLGroups {
	facts, err := lifecycle.ReadCertificate(raw)
	if err != nil {
		return groups
	}
	return groups.With(URLGroup{KID: kid, URLs: lifecycle.RevocationURLsOf(raw), Index: index, NotAfter: facts.NotAfter})
}

// cachedURLReader reads each certificate once, because all machines get the same samples.
func (v *View) cachedURLReader() verifier.URLReader {
	cache := map[string]*lifecycle.RevocationURLs{}
	return func(text string) (lifecycle.RevocationURLs, bool) {
		urls, cached := cache[text]
		if !cached {
			if serial, err := lifecycle.ParseSerial(text); err == nil {
				urls = v.revocationURLs(serial)
			}
			cache[text] = urls
		}
		if urls == nil {
			return lifecycle.RevocationURLs{}, false
		}
		return *urls, true
	}
}

// revocationURLs returns nil if the certificate is not stored or cannot be read.
func (v *View) revocationURLs(serial lifecycle.Serial) *lifecycle.RevocationURLs {
	raw, err := v.CertificateDER(serial)
	if raw == nil || err != nil {
		return nil
	}
	return new(lifecycle.RevocationURLsOf(raw))
}

// WhyTestsHaveOtherURLs explains that none of a consumer's test certificates can stand for a revoked
// certificate, because their revocation URLs differ. Otherwise, and if there are none yet, it returns "".
func (v *View) WhyTestsHaveOtherURLs(r Revoked, consumer string, now lifecycle.Instant) string {
	for _, g := range r.URLGroups {
		if now > g.NotAfter || !slices.Contains(r.KIDs, g.KID) {
			continue
		}
		series := v.TestSeries(r.Key, consumer, g.KID)
		candidates := slices.DeleteFunc(slices.Clone(series.Certificates), func(c lifecycle.TestCertificate) bool {
			precedesRevocation := c.RevokedIndex != 0 && c.RevokedIndex < g.Index
			return c.Use == lifecycle.TestControl || precedesRevocation || v.HasEnded(series, &c)
		})
		mayHaveSameURLs := func(c lifecycle.TestCertificate) bool {
			urls := v.revocationURLs(c.Serial)
			return urls == nil || *urls == g.URLs // its node may still be signing it
		}
		if len(candidates) > 0 && !slices.ContainsFunc(candidates, mayHaveSameURLs) {
			return g.WhyUntestable()
		}
	}
	return ""
}
