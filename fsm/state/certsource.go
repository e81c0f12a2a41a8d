package state

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// maxCertSources bounds the row of a certificate that gets a new key on one node after another.
const maxCertSources = 32

// SourcesOf returns the credential that requested a certificate, followed by the nodes that certified
// its key. A certificate that was renewed with a key alone has the sources of its predecessor. Once
// such a renewal has changed the key, the first key follows the credential.
func (r rows) SourcesOf(c *lifecycle.Certificate) []lifecycle.Source {
	if len(c.Sources) > 1 {
		return c.Sources
	}
	credential := lifecycle.FromUnrecorded.Of(c.Requester)
	if len(c.Sources) == 1 {
		credential = c.Sources[0]
	} else if c.Account != "" {
		credential = lifecycle.FromToken.Of(c.Account)
	}
	node := c.Signer
	if holder := get[KIDRow](r.hot, TableKIDs, c.IssuerKID); holder != nil {
		node = cmp.Or(node, holder.Node)
	}
	return []lifecycle.Source{credential, node.Source()}
}

// sourcesToRecord returns Certificate.Sources for a certificate that a node issues.
//
// A node that renews a certificate with the same key and names does not become a source. Otherwise
// every node would soon be a source of every certificate that renews itself.
func (x *tx) sourcesToRecord(node lifecycle.NodeID, it *command.IssueItem) []lifecycle.Source {
	if x.Cluster().Format < command.Format6 {
		return nil
	}
	if it.TokenID != "" {
		return []lifecycle.Source{lifecycle.FromToken.Of(it.TokenID)}
	}
	if !it.ByCertificate {
		if it.Source == "" {
			return nil
		}
		return []lifecycle.Source{it.Source}
	}
	old := x.certificate(*it.Replaces)
	if old == nil {
		return nil // checkRenewal refuses it
	}
	sources := x.SourcesOf(old)
	sameKey := bytes.Equal(old.SPKIHash, it.SPKIHash)
	if first := firstKey(old); !sameKey && !slices.Contains(sources, first) {
		sources = slices.Concat(sources[:1], []lifecycle.Source{first}, sources[1:])
	}
	same := sameKey && old.Profile == it.Profile && old.Subject == it.Subject && old.DN == it.DN &&
		slices.Equal(slices.Concat(old.DNS, old.IPs, old.URIs, old.Emails, old.UPNs), slices.Concat(it.DNS, it.IPs, it.URIs, it.Emails, it.UPNs))
	if same || slices.Contains(sources, node.Source()) {
		return sources
	}
	oldestKept := max(2, len(sources)+3-maxCertSources)
	return slices.Concat(sources[:2], sources[oldestKept:], []lifecycle.Source{node.Source()})
}

func (x *tx) hasBoundSerial(it *command.IssueItem) bool {
	return x.Cluster().Format >= command.Format8 && it.HasBoundSerial()
}

// sourceBinding returns Certificate.SourceBinding. A certificate that inherits the sources of its
// predecessor also inherits the doubt about them.
func (x *tx) sourceBinding(it *command.IssueItem) lifecycle.SourceBinding {
	switch {
	case !x.hasBoundSerial(it):
		return lifecycle.SourceUnbound
	case it.Serial != it.BoundSerial(it.Serial.At()):
		return lifecycle.SourceAltered
	case !it.ByCertificate:
		return lifecycle.SourceBound
	}
	if old := x.certificate(*it.Replaces); old != nil {
		return old.SourceBinding
	}
	return lifecycle.SourceUnbound // checkRenewal refuses it
}

// firstKey returns the source that c passes on to successors with other keys.
func firstKey(c *lifecycle.Certificate) lifecycle.Source {
	if len(c.Sources) > 1 && c.Sources[1].Kind() == lifecycle.FromFirstKey {
		return c.Sources[1]
	}
	return lifecycle.FirstKeySource(c.SPKIHash)
}

// endKeyRenewals makes the successors of a compromised key need a credential for their next renewal.
// Otherwise a thief who has renewed to a key of their own could continue to renew after the report.
// reported is the certificate in the report, and serials are those of its key, newest first.
func (x *tx) endKeyRenewals(reported *lifecycle.Certificate, serials []lifecycle.Serial) {
	if x.Cluster().Format < command.Format6 || reported.SSH() {
		return
	}
	certs := []*lifecycle.Certificate{reported}
	for _, s := range serials[:min(len(serials), fewCerts)] {
		if c := x.certificate(s); c != nil && reported.Revocation.Scope.Covers(reported, c) {
			certs = append(certs, c)
		}
	}
	for _, c := range certs {
		if s := firstKey(c); (c.ReplacedBy != nil || c.ByReplaced) && x.CompromisedAt(s) < x.now() {
			x.markSourceCompromised(s, x.now())
		}
	}
}

// whyFirstKeyCompromised returns the reason if c descends from a key that is marked as compromised.
// endKeyRenewals misses such a key if the certificate that was renewed is archived, or is one of many.
func whyFirstKeyCompromised(cold Reader, c *lifecycle.Certificate) (why string) {
	source := firstKey(c)
	prefix, err := hex.DecodeString(source.Name())
	if err != nil || !slices.Contains(c.Sources, source) {
		return ""
	}
	cold.Ascend(TableCertKeys, string(prefix), func(key string, row []byte) bool {
		if strings.HasPrefix(key, string(prefix)) && serialAt(key) == (lifecycle.Serial{}) && bytes.HasPrefix(row, []byte{keyCompromised}) {
			why = fmt.Sprintf("certificate %s was derived from %s, which was reported as compromised", c.Serial, source)
		}
		return false // a key's mark precedes its certificates
	})
	return why
}

// whySourcesCannotRenew returns why a certificate's sources do not let its key alone renew it, or "" if
// they do. It reads only hot rows.
func (r rows) whySourcesCannotRenew(c *lifecycle.Certificate) string {
	if c.Test {
		return fmt.Sprintf("certificate %s is a test certificate", c.Serial)
	}
	if c.SourceBinding == lifecycle.SourceAltered {
		return fmt.Sprintf("the record of certificate %s does not match its serial number, so a leader may be compromised", c.Serial)
	}
	if c.Person != "" {
		return fmt.Sprintf("certificate %s was issued to %s after a single sign-on", c.Serial, c.Person)
	}
	if p := get[lifecycle.Principal](r.hot, TablePrincipals, c.Requester); p != nil && p.SSOOnly {
		return p.Name + " is limited to single sign-on"
	}
	// A certificate that still has the first key does not list it as a source. It needs a credential
	// too, because a thief may have copied that key before the owner replaced it.
	for _, s := range append(slices.Clip(r.SourcesOf(c)), firstKey(c)) {
		at := r.CompromisedAt(s)
		if s.Shareable() && r.Cluster().Format >= command.Format7 {
			at = r.CompromisedAt(s.UsedBy(c.Requester))
		}
		switch {
		case at == 0 || at < c.IntentAt:
		case s.Kind() == lifecycle.FromUnrecorded:
			return fmt.Sprintf("a credential of %s was revoked as compromised at %s, and may have requested certificate %s", c.Requester, at, c.Serial)
		default:
			return fmt.Sprintf("certificate %s was derived from %s, which was revoked as compromised at %s", c.Serial, s, at)
		}
	}
	return ""
}
