package client

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// requiredVotes is how many trusted nodes must sign a member list, or vouch for a new CA.
	requiredVotes = 2
	maxStatements = 256
)

var errUnconfirmed = errors.New("fewer than two nodes that this client trusts confirm the member list")

// clusterOfCA returns the cluster of a node's CA certificate, or "" for any other certificate.
func clusterOfCA(ca *x509.Certificate) string { return clusterIn(ca.Subject) }

func clusterIn(subject pkix.Name) string {
	if org := subject.Organization; len(org) == 1 {
		if id, ok := strings.CutPrefix(org[0], "chancery "); ok {
			return id
		}
	}
	return ""
}

// signedClaims is a statement with a valid signature.
type signedClaims struct {
	*wire.MemberClaims
	ca     *x509.Certificate
	signer string // fingerprint of ca
}

// verify is verifyMembers with the CAs that v trusts. It finds those of Config.CA among the signers.
func (v *memberView) verify(statements []wire.MemberStatement, nonce string) (*wire.MemberList, error) {
	if v.pooled == 0 || len(statements) > maxStatements {
		return verifyMembers(v.voters, statements, nonce)
	}
	var voters []*x509.Certificate
	var byVoters []wire.MemberStatement
	for _, s := range statements {
		ca, err := x509.ParseCertificate(s.CA)
		if err != nil {
			continue
		}
		// A longer chain is that of a certificate which a CA in the pool has issued.
		if chains, err := ca.Verify(x509.VerifyOptions{Roots: v.roots}); err == nil && len(chains[0]) == 1 {
			if byVoters = append(byVoters, s); !slices.ContainsFunc(voters, ca.Equal) {
				voters = append(voters, ca)
			}
		}
	}
	// By withholding statements, a node must neither pass as the only trusted CA, nor hide the
	// newest one and so revive the keys of older nodes.
	if len(voters) < min(v.pooled, requiredVotes) {
		return nil, errUnconfirmed
	}
	if len(voters) < v.pooled {
		statements = byVoters
	}
	return verifyMembers(voters, statements, nonce)
}

// verifyMembers returns the list that two nodes have signed for the nonce. voters are the CAs that
// the client trusts to sign.
//
// A single key therefore cannot change what the client trusts, unless it is the only one that the
// client trusts already. The nonce prevents the replay of a list from before a removal. Statements
// without the nonce only add signers: a CA that two signers know is a signer too.
func verifyMembers(voters []*x509.Certificate, statements []wire.MemberStatement, nonce string) (*wire.MemberList, error) {
	if len(statements) > maxStatements {
		return nil, fmt.Errorf("the member list must have at most %d statements, got %d", maxStatements, len(statements))
	}
	var valid []signedClaims
	for _, s := range statements {
		// An invalid statement is skipped, or else one node could block all others.
		if ca, claims, err := s.Verify(); err == nil {
			valid = append(valid, signedClaims{claims, ca, wire.CAFingerprint(s.CA)})
		}
	}
	signers := trustedSigners(voters, valid)
	lists := ballot{}
	for _, s := range valid {
		if s.Nonce == nonce && s.List != nil && lists.add(s.List.Digest(), s.signer, signers[s.signer]) >= requiredVotes {
			return s.List, nil
		}
	}
	return nil, errUnconfirmed
}

// trustedSigners returns the votes of the voters, and of the newer CAs that they vouch for, by
// fingerprint.
func trustedSigners(voters []*x509.Certificate, statements []signedClaims) map[string]int {
	signers := map[string]int{}
	for _, ca := range voters {
		signers[wire.CAFingerprint(ca.Raw)] = 1
	}
	if len(signers) == 1 {
		signers[wire.CAFingerprint(voters[0].Raw)] = requiredVotes
	}
	// The chain only leads forward, so that the keys of long-removed nodes are worthless.
	newest := slices.MaxFunc(voters, func(a, b *x509.Certificate) int { return a.NotBefore.Compare(b.NotBefore) })
	candidates := map[string]bool{}
	for _, s := range statements {
		candidates[s.signer] = !s.ca.NotBefore.Before(newest.NotBefore.Add(-maxSkew))
	}
	known, counted := ballot{}, make([]bool, len(statements))
	for grew := true; grew; {
		grew = false
		for i, s := range statements {
			if counted[i] || signers[s.signer] == 0 {
				continue
			}
			counted[i] = true
			for _, ca := range s.KnownCAs {
				if candidates[ca] && signers[ca] == 0 && known.add(ca, s.signer, signers[s.signer]) >= requiredVotes {
					signers[ca], grew = 1, true
				}
			}
		}
	}
	return signers
}

// ballot has the votes for each subject, by signer.
type ballot map[string]map[string]int

// add records a signer's votes, once, and returns the subject's total.
func (b ballot) add(subject, signer string, votes int) (total int) {
	if b[subject] == nil {
		b[subject] = map[string]int{}
	}
	b[subject][signer] = votes
	for _, n := range b[subject] {
		total += n
	}
	return total
}
