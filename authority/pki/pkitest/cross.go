package pkitest

import (
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CrossSignedRoot creates another root on a node and has Root cross-sign it. It requires format 5.
func (p *PKI) CrossSignedRoot(name lifecycle.KeyID, node int) {
	p.t.Helper()
	ca := p.newRoot(name, node)
	p.Ledger.Must(p.t, &command.CrossSignRoot{Issuer: name, By: RootName})
	template := Template(string(name), time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	p.record(p.Root, RootName, p.Nodes[0], create(p.t, template, p.Root.Cert, ca.Key, p.Root.Key), lifecycle.ProfileCA)
}

// CrossSignByNewRoot creates another root on a node, has it cross-sign Root, and returns it. It requires format 5.
func (p *PKI) CrossSignByNewRoot(name lifecycle.KeyID, node int) *CA {
	p.t.Helper()
	ca := p.newRoot(name, node)
	p.Ledger.Must(p.t, &command.CrossSignRoot{Issuer: RootName, By: name})
	template := Template(p.Root.Cert.Subject.CommonName, time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	p.record(ca, name, p.Nodes[node], create(p.t, template, ca.Cert, p.Root.Key, ca.Key), lifecycle.ProfileCA)
	return ca
}

// MoveToNewRoot creates another root on a node and has it certify corp. Corp keeps the former
// certificates. It requires format 5.
func (p *PKI) MoveToNewRoot(name lifecycle.KeyID, node int) {
	p.t.Helper()
	root := p.newRoot(name, node)
	p.Ledger.Must(p.t, &command.MoveIssuer{Issuer: CorpName, Parent: name})
	for i, old := range p.Corp {
		cert := certified(p.t, root, old.Cert.Subject.CommonName, old.Key).Cert
		p.record(root, name, p.Nodes[node], cert, lifecycle.ProfileCA)
		p.Ledger.Must(p.t, &command.BindCACert{Issuer: CorpName, Version: 1, Node: p.Nodes[i], DER: cert.Raw, Subject: cert.Subject.CommonName})
	}
}

func (p *PKI) newRoot(name lifecycle.KeyID, node int) *CA {
	p.t.Helper()
	p.issuer(name, lifecycle.RootIssuer, "", p.Nodes[node:node+1])
	ca := certified(p.t, nil, string(name), p.key(name, p.Nodes[node]))
	p.Ledger.Must(p.t, &command.BindCACert{Issuer: name, Version: 1, Node: p.Nodes[node], DER: ca.Cert.Raw, Subject: string(name)})
	p.use(name)
	return ca
}
