package verifier

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A URLGroup stands for the revoked certificates of one CA key that have the same revocation URLs. A service
// may use those URLs, so the rejection of a certificate with other URLs shows nothing about the group.
type URLGroup struct {
	KID      string
	URLs     lifecycle.RevocationURLs
	Index    uint64            // the last entry that put one of the certificates on the list
	NotAfter lifecycle.Instant // of the last one to expire
}

// URLGroups has at most one group for each CA key and set of URLs.
type URLGroups []URLGroup

// With returns groups that also stand for the certificates of added. It does not modify the receiver.
func (groups URLGroups) With(added URLGroup) URLGroups {
	groups = slices.Clone(groups)
	for n, g := range groups {
		if g.KID == added.KID && g.URLs == added.URLs {
			groups[n].Index = max(g.Index, added.Index)
			groups[n].NotAfter = max(g.NotAfter, added.NotAfter)
			return groups
		}
	}
	return append(groups, added)
}

// WhyUntestable explains that the probe's certificates do not stand for the group.
func (g URLGroup) WhyUntestable() string {
	difference := "has other CRL or OCSP URLs than the probe's certificates"
	switch {
	case g.URLs.CRL == "" && g.URLs.OCSP == "":
		difference = "has no CRL or OCSP URL"
	case g.URLs.OCSP == "":
		difference = "has no OCSP URL"
	}
	return "a revoked certificate " + difference + ", so a service that uses those URLs may accept it until " + g.NotAfter.String()
}

// A URLReader returns the revocation URLs of the certificate with a serial number. known is false if the
// certificate cannot be read.
type URLReader func(serial string) (urls lifecycle.RevocationURLs, known bool)

// ifSameURLs returns tested, unless an unexpired certificate has URLs that none of the rejected ones has.
// The rejection of a revoked CA does not depend on the URLs in the certificates below it.
func (r *Revocation) ifSameURLs(tested Result, rejected []lifecycle.ProbedSample, now lifecycle.Instant) Result {
	if tested.State != lifecycle.VerifierTested {
		return tested
	}
	var untested *URLGroup
	for _, g := range r.URLGroups {
		standsForGroup := func(s lifecycle.ProbedSample) bool {
			if !Covers(s, lifecycle.ProbedSample{KID: g.KID, Index: g.Index}) || !isRepeated(s, now) || !r.Stands(s) {
				return false
			}
			if isOfKey(s) {
				return true
			}
			if s.Serial == "" { // format 7 recorded only the entry
				return s.Index == g.Index
			}
			urls, known := r.URLsOf(s.Serial)
			return known && urls == g.URLs
		}
		if g.KID != r.KID || now > g.NotAfter || slices.ContainsFunc(rejected, standsForGroup) {
			continue
		}
		if untested == nil || g.NotAfter > untested.NotAfter {
			untested = &g
		}
	}
	if untested == nil {
		return tested
	}
	result := loaded(untested.WhyUntestable())
	result.Untestable = result.Detail
	return result
}

// haveSameURLs reports whether two revoked certificates are known to have the same revocation URLs.
func (read URLReader) haveSameURLs(a, b lifecycle.ProbedSample) bool {
	if a.Serial == b.Serial || b.Serial == "" { // format 7 recorded no serial numbers
		return true
	}
	urlsA, knowsA := read(a.Serial)
	urlsB, knowsB := read(b.Serial)
	return knowsA && knowsB && urlsA == urlsB
}
