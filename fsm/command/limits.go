package command

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// All limits of the log, each with its reason.
const (
	MaxEntryBytes        = 1 << 20 // a larger Raft entry delays heartbeats on a slow link
	MaxListItems         = 4096    // elements in any list of a command, except the kids of a confirmation
	MaxNodes             = 64      // voters and non-voters together
	MaxTextBytes         = 1024    // owner, business reason, comment, detail: they must fit on one screen
	MaxLabels            = 32      // labels of a key
	MaxLabelBytes        = 128     // one label name or value
	MaxSPKIBytes         = 1024    // RSA-4096 needs 550
	maxInstanceSPKIBytes = 2614    // of a signing key, from Format6 on: ML-DSA-87
	MaxEnvelopeBytes     = 4 << 10 // RSA-4096 wrapped for RSA-4096 needs 2.9 KiB
	MaxCertBytes         = 8 << 10 // a CA certificate
	MaxCertsAbove        = 4       // CA certificates above an imported one
	MaxAttributes        = 32      // PKCS#11 attributes recorded per instance
	MaxGrants            = 64      // roles of a principal
	MaxSSHKeys           = 16      // SSH keys of a principal
	MaxSSHKeyBytes       = 2 << 10 // an authorized_keys line
	MaxAddrBytes         = 260     // host:port, 253 + 7
	MaxRequestIDSize     = 36      // a UUID in text
	MaxReads             = 256     // rows that one plan has read
	MaxSignerBytes       = 128     // a hash, an id or a token id, as text
	MaxFences            = 1024    // fences that one entry records; further ones wait for the next entry
	MaxGroups            = 256     // requests whose signatures one entry records
	MaxGroupItems        = 1024    // signatures of one request; MaxEntryBytes limits the total
	MaxTallies           = 2000    // instances in one report; more need further entries
	MaxReleased          = 1 << 53 // signatures of one instance: a million a second for centuries, and exact in JSON
	MaxSeals             = 64      // seals of one node; more would be a mistake

	MaxPlanBytes     = 64 << 10           // the command inside a proposal
	MaxIntentBytes   = 48 << 10           // the text of its effect, which people must be able to read before they sign it
	MaxArmorBytes    = 2 << 10            // an SSH signature in armor, under 800
	MaxOpenProposals = 1000               // at the same time; nobody reads more
	MaxOpenOfOne     = 64                 // of one requester, so that others can also open some
	MaxOpenRemovals  = 16                 // of one requester for one principal; a further one replaces the oldest
	MaxProposalLife  = 30 * lifecycle.Day // later, people have forgotten what the proposal was about

	MaxKIDs          = 256  // public keys in a trust set that somebody confirms, before Format8; see KIDLimit
	MaxConfirmations = 2000 // in one entry; Apply needs some 30 ms for them
	MaxIssueItems    = 256  // certificates that one entry announces or records; MaxEntryBytes limits the total
	MaxWarnItems     = 64   // certificates that one entry reports as expiring
	MaxRevokeItems   = 1024 // certificates that one entry revokes, releases or prunes
	MaxGathered      = 128  // requests that share an entry; with comments and callers' rows they fit into one
	MaxGatheredCerts = 512  // certificates in all parts of one entry
	MaxGatheredReads = 4    // rows that one of them depends on: its caller and token
	MaxCRLShards     = 1024 // of one instance; its full CRL is then a thousand times as large as a shard

	MaxTokenTTL = 10 * 366 * lifecycle.Day // the highest value of the setting max_token_ttl

	MaxConfirmAhead = 3 * 366 * lifecycle.Day // nobody checks the purpose of a key after a longer time

	minLease      = lifecycle.Second      // with a shorter one, a single lost message stops a node from signing
	maxLease      = lifecycle.Minute      // with a longer one, people wait too long for the revocation if a node is unreachable
	minRequestAge = lifecycle.Second / 10 // in a shorter time, an HSM on a network cannot answer

	// MaxInstant is the end of the year 9999, the latest time in RFC 5280 and RFC 3339. Sums
	// of such instants do not overflow.
	MaxInstant lifecycle.Instant = 253_402_300_799_999
)

// maxKIDsFormat8 keeps a confirmation within one entry.
const maxKIDsFormat8 = 10_000

// KIDLimit returns how many public keys a confirmed trust set may have at a state format.
func KIDLimit(format uint64) int {
	if format < Format8 {
		return MaxKIDs
	}
	return maxKIDsFormat8
}

func text(what, s string, required bool) error {
	if required && s == "" {
		return fmt.Errorf("%s is empty", what)
	}
	if len(s) > MaxTextBytes {
		return fmt.Errorf("%s has %d bytes: at most %d are allowed", what, len(s), MaxTextBytes)
	}
	return printable(what, s)
}

func printable(what, s string) error {
	if !lifecycle.Printable(s) {
		return fmt.Errorf("%s has a control character or is not UTF-8", what)
	}
	return nil
}

// tokenID validates the public id of a token.
func tokenID(id string) error {
	return cmp.Or(size("token id", len(id), 8, MaxSignerBytes), printable("token id", id))
}

// lowerHex requires n lower-case hex digits.
func lowerHex(what, s string, n int) error {
	if err := size(what, len(s), n, n); err != nil {
		return err
	}
	for i := 0; i < len(s); i++ {
		if c := s[i]; !(c >= '0' && c <= '9' || c >= 'a' && c <= 'f') {
			return fmt.Errorf("%s is not lower-case hex", what)
		}
	}
	return nil
}

// checkVersion validates a key name and a version number.
func checkVersion(key lifecycle.KeyID, n uint64) error {
	if n == 0 {
		return fmt.Errorf("version 0 does not exist: versions are counted from 1")
	}
	return lifecycle.CheckName("key", string(key))
}

// checkInstance validates a key name, a version number and a node id.
func checkInstance(key lifecycle.KeyID, n uint64, node lifecycle.NodeID) error {
	return cmp.Or(checkVersion(key, n), lifecycle.CheckNodeID(node))
}

func size(what string, n, min, max int) error {
	if n < min || n > max {
		return fmt.Errorf("%s has %d bytes: allowed are %d to %d", what, n, min, max)
	}
	return nil
}

func count(what string, n, max int) error {
	if n > max {
		return fmt.Errorf("%d %s: at most %d are allowed", n, what, max)
	}
	return nil
}
