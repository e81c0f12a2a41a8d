package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Apply rejects a lead's signed change from format 7 on.
func TestExternalRootOwnerIsEnforcedByFormat(t *testing.T) {
	for format, want := range map[uint64]state.Code{command.Format6: "", command.Format7: state.SignatureRequired} {
		p, key := newPKIWithFormat(t, format), ledgertest.PrincipalKey("lead")
		p.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "lead", Kind: lifecycle.Person, Certs: []string{ledgertest.KeyHash(key)},
			Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}}}})
		p.ok(newIssuer("pay-ca", lifecycle.ExternalIssuer, "", p.nodes...))
		cmd := p.l.SignedCommand(t, "lead", key, p.editIssuer("pay-ca", "another organization"))
		if o := p.l.View().CheckSignatures(cmd); o.Code != want {
			t.Errorf("format %d: CheckSignatures = %+v, want %q", format, o, want)
		}
		if o, err := p.l.Propose(t.Context(), cmd); err != nil || o.Code != want {
			t.Errorf("format %d: Apply = %+v, %v, want %q", format, o, err, want)
		}
	}
}

func TestIssuerPurposesRequireFormat7(t *testing.T) {
	p := newPKIWithFormat(t, command.Format6)
	set, create := p.editIssuer(corp, ""), newIssuer("new", lifecycle.ExternalIssuer, "", p.nodes...)
	set.Terms.ExtendedUsage, create.Terms.ExtendedUsage = []string{"serverAuth"}, []string{"serverAuth"}
	p.no(state.FormatTooLow, set)
	p.no(state.FormatTooLow, create)
	p.ok(&command.RaiseFormat{Format: command.Format7})
	p.ok(set)
	p.ok(create)
}

func TestIssuerSubjectRequiresFormat9(t *testing.T) {
	p := newPKIWithFormat(t, command.Format8)
	set, create := p.editIssuer(corp, ""), newIssuer("new", lifecycle.ExternalIssuer, "", p.nodes...)
	before := set.Terms
	set.Terms.Subject, create.Terms.Subject = []string{"C=DE"}, []string{"C=DE"}
	p.no(state.FormatTooLow, set)
	p.no(state.FormatTooLow, create)
	p.ok(&command.RaiseFormat{Format: command.Format9})
	p.ok(set)
	p.ok(create)
	if state.SameCertifiedTerms(before, set.Terms) {
		t.Error("a change of the subject needs no permission on the parent")
	}
}

func TestNarrowedPurposesAreAWithdrawal(t *testing.T) {
	p := newPKI(t)
	for _, step := range []struct {
		purposes []string
		narrows  bool
	}{{[]string{"serverAuth", "clientAuth"}, true}, {[]string{"serverAuth"}, true}, {nil, false}} {
		before, set, recorded := p.l.View().Position().Index, p.editIssuer(corp, ""), false
		set.Terms.ExtendedUsage = step.purposes
		p.ok(set)
		err := p.l.View().Withdrawals(before, func(_ uint64, w *lifecycle.Withdrawal) bool {
			if w.Kind == lifecycle.IssuerNarrowed {
				recorded = true
				if got := command.WithdrawalFormat(w); got != command.Format7 {
					t.Errorf("purposes %q: the record can be reapplied in format %d", step.purposes, got)
				}
			}
			return true
		})
		if err != nil || recorded != step.narrows {
			t.Errorf("purposes %q: recorded = %t, %v", step.purposes, recorded, err)
		}
	}
}

// transferSteps is how many steps a transfer takes: transport key, envelope and binding.
const transferSteps = 3

// advanceTransfers takes steps of each open transfer of a shared version.
func (p *pki) advanceTransfers(key lifecycle.KeyID, version uint64, steps int) {
	for range steps {
		for _, transfer := range p.l.View().OpenTransfers(key, version) {
			p.ok(nextTransferStep(p.l.View(), p.l.View().Transfer(command.RefOf(transfer))))
		}
	}
}

// rotatingCA has a shared CA below an external root. No node holds its version 2 yet.
func rotatingCA(t *testing.T, ca lifecycle.KeyID, changesEscrow bool) *pki {
	p := newPKI(t)
	create := newIssuer(ca, lifecycle.ExternalIssuer, "", p.nodes...)
	create.Key.Custody, create.Key.Sharing = lifecycle.Shared, escrowed()
	p.ok(create)
	p.advanceTransfers(ca, 1, transferSteps)
	p.ok(&command.ActivateVersion{Key: ca, Version: 1})
	rotate := &command.PrepareVersion{Key: ca, Version: 2, Instances: intents(ca, 2, p.nodes...)}
	if changesEscrow {
		rotate.Sharing = escrowed()
		rotate.Sharing.EscrowKey = []byte("second escrow key")
	}
	p.ok(rotate)
	return p
}

func TestLeadCannotReplaceKeyWithEarlierEscrowKey(t *testing.T) {
	const ca = "pay-ca"
	lead := &lifecycle.Principal{Name: "lead", Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}}}
	for name, then := range map[string]command.Body{
		"pending":           nil,
		"suspended":         &command.SuspendVersion{Key: ca, Version: 2},
		"whole key revoked": &command.Revoke{Key: ca, Reason: lifecycle.KeyCompromise},
		"rolled back":       &command.RollBack{Key: ca, Version: 2, Comment: "test"},
	} {
		for steps := range transferSteps + 1 {
			p := rotatingCA(t, ca, true)
			p.advanceTransfers(ca, 2, steps)
			if then != nil {
				p.ok(then)
			}
			replace := &command.Replace{Key: ca, Version: 3, Reason: lifecycle.KeyCompromise, Instances: intents(ca, 3, p.nodes...)}
			allowed := p.l.View().MissingReferencePermission(lead, replace) == ""
			p.ok(replace)
			if escrow := p.l.View().Version(ca, 3).Shared.EscrowKey; allowed != (string(escrow) == "second escrow key") {
				t.Errorf("%s after %d steps: the replacement has the escrow key %q, and the lead is allowed: %t", name, steps, escrow, allowed)
			}
			if want := steps == transferSteps && name != "rolled back"; steps%transferSteps == 0 && allowed != want {
				t.Errorf("%s after %d steps: the lead is allowed: %t, want %t", name, steps, allowed, want)
			}
		}
	}
}

func TestOnlyRootOwnerUndoesCustodyChange(t *testing.T) {
	const ca = "pay-ca"
	lead := &lifecycle.Principal{Name: "lead", Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}}}
	admin := &lifecycle.Principal{Name: "admin", Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}
	for _, changesEscrow := range []bool{true, false} {
		p := rotatingCA(t, ca, changesEscrow)
		for _, test := range []struct {
			body   command.Body
			undoes bool
		}{
			{&command.RollBack{Key: ca, Version: 2}, true},
			{&command.DeactivateVersion{Key: ca, Version: 2}, true},
			{&command.Revoke{Key: ca, Versions: []uint64{2}, Reason: lifecycle.Superseded}, true},
			{&command.Revoke{Key: ca, Versions: []uint64{2}, Reason: lifecycle.CertificateHold}, false},
			{&command.Revoke{Key: ca, Versions: []uint64{1, 2}, Reason: lifecycle.KeyCompromise}, false},
			{&command.Revoke{Key: ca, Reason: lifecycle.KeyCompromise}, false},
			{&command.Replace{Key: ca, Version: 3, Reason: lifecycle.KeyCompromise}, true},
			{&command.PrepareVersion{Key: ca, Version: 3}, true},
			{&command.SuspendVersion{Key: ca, Version: 2}, false},
		} {
			if why := p.l.View().MissingReferencePermission(lead, test.body); (why != "") != (test.undoes && changesEscrow) {
				t.Errorf("new escrow key = %t, %T%+[2]v: the lead's denial is %q", changesEscrow, test.body, why)
			}
			if why := p.l.View().MissingReferencePermission(admin, test.body); why != "" {
				t.Errorf("%T%+[1]v: the admin is denied: %s", test.body, why)
			}
		}
	}
}

func TestLateBindKeepsSuccessorsEscrowKey(t *testing.T) {
	const ca = "pay-ca"
	for rolledBack, want := range map[bool]string{false: "third escrow key", true: "second escrow key"} {
		p := rotatingCA(t, ca, true)
		p.ok(&command.SuspendVersion{Key: ca, Version: 2})
		rotate := &command.PrepareVersion{Key: ca, Version: 3, Sharing: escrowed(), Instances: intents(ca, 3, p.nodes...)}
		rotate.Sharing.EscrowKey = []byte("third escrow key")
		p.ok(rotate)
		p.advanceTransfers(ca, 3, transferSteps)
		if rolledBack {
			p.ok(&command.RollBack{Key: ca, Version: 3, Comment: "test"})
		}
		p.advanceTransfers(ca, 2, transferSteps)
		v := p.l.View()
		if len(v.PublicKeys(v.Version(ca, 2))) == 0 {
			t.Fatal("version 2 did not bind")
		}
		if got := v.Key(ca).Sharing.EscrowKey; string(got) != want {
			t.Errorf("version 3 rolled back = %t: the key has the escrow key %q, want %q", rolledBack, got, want)
		}
	}
}
