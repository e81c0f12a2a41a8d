package verifier

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var (
	usualURLs = lifecycle.RevocationURLs{CRL: "http://pki.test/crl", OCSP: "http://pki.test/ocsp"}
	noURLs    = lifecycle.RevocationURLs{NoRevAvail: true}

	// Entry 10 revokes this certificate, which has noURLs.
	bare = sample{KID: "k", Index: 10, Serial: "bare", At: 150}
)

func urlsOf(serial string) (lifecycle.RevocationURLs, bool) {
	if serial == bare.Serial {
		return noURLs, true
	}
	return usualURLs, serial != "unreadable"
}

func TestATestStandsOnlyForTheSameURLs(t *testing.T) {
	const later lifecycle.Instant = now + 1000
	passed := alone(admitting(testCert), rejecting(testCert))
	unreadable := sample{KID: "k", Index: 10, Serial: "unreadable", At: 150}
	for name, c := range map[string]struct {
		serial   string
		urls     lifecycle.RevocationURLs
		notAfter lifecycle.Instant
		history  history
		want     string // in the reason why it is untestable; "" if it is tested
	}{
		"the same URLs":          {"same", usualURLs, later, passed, ""},
		"no URLs":                {"bare", noURLs, later, passed, "has no CRL or OCSP URL"},
		"no OCSP URL":            {"same", lifecycle.RevocationURLs{CRL: usualURLs.CRL}, later, passed, "has no OCSP URL"},
		"another responder":      {"same", lifecycle.RevocationURLs{CRL: usualURLs.CRL, OCSP: "http://old.test/ocsp"}, later, passed, "until " + later.String()},
		"it has expired":         {"bare", noURLs, now - 1, passed, ""},
		"it was rejected itself": {"bare", noURLs, later, alone(rejecting(bare)), ""},
		"but not any more":       {"bare", noURLs, later, alone(rejecting(bare), admitting(testCert), rejecting(testCert)), "has no CRL"},
		"its CA was rejected":    {"bare", noURLs, later, alone(rejecting(ofKey)), ""},
		"unknown URLs":           {"unreadable", usualURLs, later, alone(rejecting(unreadable)), "has other"},
	} {
		r := certificates(lifecycle.ForCertificate, c.serial)
		r.URLGroups, r.URLsOf = URLGroups{{KID: "k", URLs: c.urls, Index: 10, NotAfter: c.notAfter}}, urlsOf
		got := r.StateOf(c.history.applyTo(machine(lifecycle.CRLFiles, list("k", 10)), lifecycle.ForCertificate), now)
		if isTested := got.State == lifecycle.VerifierTested; isTested != (c.want == "") || !strings.Contains(got.Untestable, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestATestDoesNotClearTheAcceptanceOfOtherURLs(t *testing.T) {
	m := alone(accepting(bare), admitting(testCert), rejecting(testCert)).applyTo(machine(lifecycle.CRLFiles, list("k", 10)), lifecycle.ForCertificate)
	r := certificates(lifecycle.ForCertificate, "bare")
	if got := r.StateOf(m, now); got.State != lifecycle.VerifierTrusts {
		t.Errorf("got %+v, want trusts", got)
	}
}
