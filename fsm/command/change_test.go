package command

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func exampleChange(b Body) *Change {
	return &Change{Cluster: "c1", Epoch: 2, Actor: "ops", RequestID: "r1", Body: b, NodeName: func(lifecycle.NodeID) string { return "n1" }}
}

// A leader can choose any field that the statement omits.
func TestStatementCoversEveryField(t *testing.T) {
	planned := []string{
		"CreateKey.Instances", "CreateKey.ConfirmBy", "CreateIssuer.Key.Instances", "CreateIssuer.Key.ConfirmBy",
		"PrepareVersion.Instances", "Replace.Instances", "ScheduleDestroy.DestroyAt",
		"RegisterConsumer.Enrolment.Hash", "UpdateConsumer.Enrolment.Hash", // buys only an unsigned token
		"RegisterConsumer.Enrolment.ExpiresAt", "UpdateConsumer.Enrolment.ExpiresAt",
		"ScheduleDestroy.Cancel", "DealKey.Dealer", "SetNodeRoles.Replaces", // select another class
		"OpenChangeSet.ID", "OpenChangeSet.Reason", "OpenChangeSet.ExpiresAt", // as in OpenProposal
		"DealKey.SPKI", // Apply compares it with the version's
	}
	bodies := approvable()
	for _, b := range examples() {
		switch c := b.(type) {
		case *AddJoinToken:
			c.PublicKey = filled(1)
		case *EnrolConsumer:
			c.ProbeKey = filled(1)
		case *ReleaseCertificates:
			c.Untracked = []lifecycle.UntrackedID{{KID: exampleKID, Serial: "02"}}
		}
		_, hasStatement := b.(signed)
		if _, hasIntent := b.(governed); hasStatement && !hasIntent {
			bodies = append(bodies, b)
		}
	}
	for _, body := range bodies {
		if c, ok := body.(*AddJoinToken); ok {
			c.MACKey = filled(2) // a proposal has none, but the statement has a line for it
		}
		if _, err := exampleChange(body).Statement(); err != nil {
			t.Fatalf("%s: %v", body.Kind(), err)
		}
		checkEveryFieldHasALine(t, body, planned, func() []string {
			statement, _ := exampleChange(body).Statement()
			return []string{string(statement)}
		})
	}
}

// The log has signatures over this text, so it must never change.
func TestStatementBytes(t *testing.T) {
	const head = "chancery-change/1|cluster: c1|epoch: 2|actor: ops|request: r1|"
	add := &AddPrincipal{Principal: PrincipalRecord{Name: "bot", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "ci"}}}}
	const added = "base: none|command: AddPrincipal|principal: bot|kind: service|role: signer:ci|"
	for _, test := range []struct {
		body Body
		base Base
		want string
	}{
		{add, Base{}, added},
		{&OpenProposal{Plan: PlanOf(add)}, Base{}, added},
		{&BreakGlass{Plan: PlanOf(add), Reason: "outage"}, Base{}, added + "break-glass-reason: outage|"},
		{&SetNodeStatus{ID: "ab", Status: lifecycle.Removed, Lost: true}, Base{Revision: 7, Content: []byte("abc")},
			"base: 7 ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad|command: SetNodeStatus|node: ab|status: removed|lost: true|node-name: n1 ab|"},
		{&AddToken{ID: "t1", Principal: "bot", Hash: []byte{1}, ExpiresAt: 1767441600001}, Base{},
			"base: none|command: AddToken|principal: bot|token: t1|secret-sha256: 01|expires: 2026-01-03T12:00:00.001Z|"},
	} {
		change := exampleChange(test.body)
		change.Base = test.base
		got, err := change.Statement()
		if want := strings.ReplaceAll(head+test.want, "|", "\n"); err != nil || string(got) != want {
			t.Errorf("got %v and\n%s\nwant\n%s", err, got, want)
		}
	}
}

func TestStatementRejectsInjectedLine(t *testing.T) {
	change := exampleChange(&ResumeRotation{Key: "ci"})
	change.Actor = "ops\nrole: admin:*"
	if got, err := change.Statement(); err == nil {
		t.Errorf("got %q, want an error", got)
	}
}

func TestLongStatementIsHashed(t *testing.T) {
	c := &ReleaseCertificates{Serials: make([]lifecycle.Serial, MaxRevokeItems*4)}
	before, _ := exampleChange(c).Statement()
	c.Serials[len(c.Serials)-1][0] = 1
	if after, err := exampleChange(c).Statement(); err != nil || len(after) > 1<<10 || string(after) == string(before) {
		t.Errorf("got %d bytes and error %v, want a short statement that differs", len(after), err)
	}
}
