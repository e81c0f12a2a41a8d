package health

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Status is the input of the rules behind `chancery status`.
type Status struct {
	Cluster
	Known        ClusterStatus
	Self, Leader lifecycle.NodeID // Leader is empty if this node knows of none
	SelfName     string
	Keys         KeyScan
	Dependents   *Dependents
	Certificate  *x509.Certificate // with which the caller authenticated; nil for a token
	TokenID      string            // of the caller's API token; empty for another credential

	FenceLimit    lifecycle.Milliseconds // how long a fence may stay open
	FenceWaitsFor map[uint64][]string    // names of the pending nodes, by the index of the fence

	// Endings returns the result of Cluster.Endings, which the caller may cache.
	Endings func() (Endings, error)
	// LateCertificates is used only if Endings is nil. It counts the certificates that are overdue for
	// renewal and expire by until, and names the first few.
	LateCertificates func(until lifecycle.Instant) (count int, names []string)
	// Readable reports whether a finding about a node or fence may name a key. Nil hides every key.
	Readable func(lifecycle.KeyID) bool
}

// Topic is what a finding discloses. Callers must hide a finding whose topic they do not know.
type Topic int

// Topics. The zero value is none of them.
const (
	AboutCluster      Topic = iota + 1
	AboutKey                // the key that is its Subject
	AboutIssuer             // the issuer that is its Subject
	AboutCertificates       // certificates and profiles
	AboutPrincipals         // principals and identity providers
	AboutConsumers          // the consumer that is its Subject
)

// Finding is a problem as `chancery status` lists it.
type Finding struct {
	Problem
	Topic        Topic
	Subject      string // a node, key or other name; empty for the whole cluster
	Confidential string // continues Message for callers who may read the event log
}

// Findings runs every rule, and returns the findings in the order of the rules.
func (s Status) Findings() []Finding {
	p := &problems{Status: s}
	p.run(AboutCluster, p.nodes, p.brokenLinks, p.quorum, p.unsignedChanges, p.recoveryUnconfirmed, p.distance, p.auditAndBackups, p.backupsOff, p.backupsLocal, p.credential, p.nodeTLS, p.openFences, p.approvals, p.webhooks, p.skippedMessages)
	p.run(AboutCluster, func() { p.slowDisks(true) })
	p.run(AboutIssuer, p.issuers, func() { p.unlistedCAs(true) }, p.cannotIssue, p.unsharedFormerCAs, p.ceremony, func() { p.expiringChains(true) })
	p.run(AboutCluster, p.kitMissing, p.kitAccess)
	p.run(AboutCluster, p.pendingKeys, func() { p.unconfirmedKeys(true) })
	p.found = append(p.found, s.Keys.found...)
	p.run(AboutKey, func() { p.kitEscrow(false) })
	p.run(AboutCertificates, p.certificates, p.profiles)
	p.run(AboutPrincipals, p.identityProviders, p.adminTokens, p.reportedKeys, p.pendingReports)
	p.run(AboutConsumers, func() { p.consumerTokens(true) }, p.revokedAccepted)
	p.run(AboutCluster, p.log)
	return p.found
}

// Members returns the nodes that have not been removed, sorted by name.
func (s Status) Members() []*lifecycle.Node {
	byName := slices.SortedFunc(slices.Values(s.View.Nodes()), func(a, b *lifecycle.Node) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(byName, func(n *lifecycle.Node) bool { return n.Status == lifecycle.Removed })
}

func (s Status) mayName(key lifecycle.KeyID) bool { return s.Readable != nil && s.Readable(key) }

type severity bool

const warning, critical severity = false, true

// problems collects the findings of rules.
type problems struct {
	Status
	topic Topic // of the rule that is running
	found []Finding

	cachedTopology *Topology
}

func (p *problems) run(topic Topic, rules ...func()) {
	p.topic = topic
	for _, rule := range rules {
		rule()
	}
}

func (p *problems) add(s severity, code Code, subject, hint, format string, args ...any) {
	p.record(Problem{Code: code, Critical: s == critical, Message: fmt.Sprintf(format, args...), Hint: hint}, subject, "")
}

func (p *problems) record(problem Problem, subject, confidential string) {
	p.found = append(p.found, Finding{Problem: problem, Topic: p.topic, Subject: subject, Confidential: confidential})
}

func (p *problems) auditAndBackups() {
	for _, found := range p.Known.EvidenceProblems(p.View, p.Now) {
		p.record(found.Problem, found.Node, found.Confidential)
	}
}

func (p *problems) issuers() {
	c := p.Cluster
	c.slowNodes = p.withSlowDisks()
	for _, found := range c.IssuerProblems(p.Dependents) {
		p.record(found, string(found.Key), "")
	}
}
