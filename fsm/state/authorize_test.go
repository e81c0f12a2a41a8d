package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A permissionCase is a command and the weakest grants that allow a caller to sign it.
type permissionCase struct {
	body   command.Body
	grants string
}

func permissionCases(p *pki) []permissionCase {
	node := p.nodes[1]
	held := p.issued("a.test", "web-01").serial
	certified := newKey("tsa", p.nodes...)
	certified.Issuer = corp
	sharedRoot := newIssuer("new", lifecycle.RootIssuer, "", node)
	sharedRoot.Key.Sharing = escrowed()

	// ci is published at a token issuer's path, where other keys may try to join it.
	published := p.editPolicy(0)
	published.Policy.Issuer, published.Policy.Publish = "https://keys.test/ci", true
	p.ok(published)
	p.ok(newKey("cd", p.nodes...))
	joining := newKey("new", p.nodes...)
	joining.Policy = published.Policy

	return []permissionCase{
		{&command.SetSettings{}, "admin:*"},
		{&command.ConfirmRecovery{}, "operator:*"},
		{&command.AddJoinToken{}, "admin:*"},
		{&command.SetNodeRoles{ID: node}, "admin:*"},
		{&command.SetNodeStatus{ID: node}, "admin:*"},
		{&command.AcknowledgeJournalLoss{Node: node}, "admin:*"},
		{&command.LiftSeal{Node: node}, "admin:*"},

		{withCertificate("new", lifecycle.Auditor, "*"), "admin:*"},
		{&command.RevokePrincipal{Name: "ops"}, "admin:*"},
		{&command.AddToken{Principal: "ops"}, "admin:*"},
		{&command.AddToken{Principal: "caller"}, "auditor:none"},
		{&command.AuthorizeBinding{Principal: "ops"}, "admin:*"},
		{&command.OpenChangeSet{}, "auditor:none"},
		{github(), "admin:*"},

		{newKey("new", p.nodes...), "operator:new"},
		{certified, "operator:tsa operator:corp"},
		{newDealtKey("new", p.nodes...), "admin:new"},
		{joining, "operator:new operator:ci"},
		{p.editPolicy(lifecycle.Minute), "operator:ci"},
		{&command.SetPolicy{Key: "cd", Policy: published.Policy}, "operator:cd operator:ci"},
		{&command.PrepareVersion{Key: ci, Version: 2}, "operator:ci"},
		{&command.PrepareVersion{Key: ci, Version: 2, Alg: lifecycle.MLDSA65}, "operator:ci"},
		{&command.PrepareVersion{Key: corp, Version: 2, Sharing: escrowed()}, "admin:corp admin:root"},
		{early(1), "operator:ci"},
		{resume(1), "operator:ci"},
		{deactivate(1), "operator:ci"},
		{revoke(lifecycle.Superseded), "operator:ci"},
		{&command.Replace{Key: ci, Version: 2}, "operator:ci"},
		{&command.ScheduleDestroy{Key: ci, Version: 1}, "operator:ci"},
		{unpause(), "operator:ci"},
		{skip(1, lifecycle.GateActivate), "operator:ci"},
		{&command.ShareKey{Key: ci, Version: 1}, "admin:ci"},
		{&command.DealKey{Key: ci, Version: 1}, "admin:ci"},

		{p.registering(verifier("new", lifecycle.Required, 1, ci, "cd")), "operator:ci operator:cd"},
		{&command.RegisterConsumer{Consumer: probedAs("probe")}, "operator:ci signer:ci"},
		{&command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 1, "cd")}, "operator:ci operator:cd"},
		{&command.RetireConsumer{Name: eu}, "operator:ci"},
		{&command.EnrolConsumer{Consumer: "caller"}, "auditor:none"},
		{&command.WaiveConsumer{Consumer: eu, Key: ci, Version: 1}, "operator:ci"},

		{newIssuer("new", lifecycle.RootIssuer, "", node), "admin:new"},
		{newIssuer("new", lifecycle.IssuingIssuer, root, node), "admin:new admin:root"},
		{sharedRoot, "admin:new"},
		{p.editIssuer(corp, ""), "admin:corp"},
		{p.editIssuer(corp, "another organization"), "admin:corp admin:root"},
		{p.externalCertificate(), "admin:*"},
		{newIssuer("new", lifecycle.ExternalIssuer, "", node), "admin:*"},
		{&command.CrossSignRoot{Issuer: root, By: "root2"}, "admin:root admin:root2"},
		{&command.MoveIssuer{Issuer: corp, Parent: "root2"}, "admin:corp admin:root2"},
		{&command.ImportParentCRL{Issuer: corp}, "admin:corp"},
		{&command.AuthorizeImport{Issuer: corp}, "admin:corp"},
		{webProfile(1), "admin:*"},
		{&command.DropProfile{Name: "web"}, "admin:*"},
		{&command.ReleaseCertificates{Serials: []lifecycle.Serial{held}}, "operator:corp"},
	}
}

// weakerGrants returns grants that differ from g by a lesser role or by other keys.
func weakerGrants(g lifecycle.Grant) []lifecycle.Grant {
	switch g.Role {
	case lifecycle.Admin:
		return []lifecycle.Grant{{Role: lifecycle.Operator, Keys: g.Keys}, {Role: g.Role, Keys: "other-*"}}
	case lifecycle.Operator:
		return []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: g.Keys}, {Role: g.Role, Keys: "other-*"}}
	default:
		return nil
	}
}

func TestSignedCommandsRequirePermissions(t *testing.T) {
	p := newPopulated(t)
	tested := map[command.Kind]bool{}
	for _, c := range permissionCases(p) {
		tested[c.body.Kind()] = true
		denial := func(grants []lifecycle.Grant) string {
			return p.l.View().MissingPermission(&lifecycle.Principal{Name: "caller", Grants: grants}, p.l.Command(c.body))
		}
		var grants []lifecycle.Grant
		for text := range strings.FieldsSeq(c.grants) {
			g, err := lifecycle.ParseGrant(text)
			if err != nil {
				t.Fatal(err)
			}
			grants = append(grants, g)
		}
		if why := denial(grants); why != "" {
			t.Errorf("%s is denied to %v: %s", c.body.Kind(), grants, why)
		}
		if denial(nil) == "" {
			t.Errorf("%s is allowed without a grant", c.body.Kind())
		}
		for i, g := range grants {
			for _, weaker := range weakerGrants(g) {
				if fewer := slices.Replace(slices.Clone(grants), i, i+1, weaker); denial(fewer) == "" {
					t.Errorf("%s is allowed to %v, want it to require %v", c.body.Kind(), fewer, grants)
				}
			}
		}
	}
	for _, body := range everyCommand() {
		if hasStatement(body) && !tested[body.Kind()] {
			t.Errorf("callers can sign %s: add it to permissionCases", body.Kind())
		}
	}
}

// everyCommand returns an empty command of each kind, ordered by number.
func everyCommand() (all []command.Body) {
	for n := range 1 << 16 {
		if body := command.New(command.Kind(n)); body != nil {
			all = append(all, body)
		}
	}
	return all
}

// hasStatement reports whether a caller can sign the command.
func hasStatement(body command.Body) bool {
	_, err := (&command.Change{Body: body, NodeName: func(lifecycle.NodeID) string { return "node" }}).Statement()
	return err == nil
}
