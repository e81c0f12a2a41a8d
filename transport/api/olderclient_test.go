package api

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// applyComment is the comment that every release's apply command sends.
const applyComment = "(chancery apply: profiles.p 0123456789abcdef)"

func TestUnchangedProfileStillAllowsAnyPurpose(t *testing.T) {
	for _, format := range []uint64{command.Format5, command.MaxFormat} {
		n, path := startIn(t, format), wire.Path(wire.PathProfile, "p")
		terms := compose.BuiltinProfiles()["server"]
		terms.ExtendedUsage, terms.Names = nil, []lifecycle.NameRule{{Requester: "*", Emails: []string{"*@Corp.Test"}}}
		n.ledger.Must(t, &command.SetProfile{Name: "p", Terms: terms})
		before := n.ledger.View().Profile("p").Hash
		for _, comment := range []string{applyComment, ""} {
			get[wire.Operation](t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms, Comment: comment}))
			if got := n.ledger.View().Profile("p"); !bytes.Equal(got.Hash, before) {
				t.Fatalf("comment %q: the profile became %+v", comment, got.ProfileTerms)
			}
		}

		get[wire.Operation](t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms}, wire.HeaderFormat, "6"))
		if got := n.ledger.View().Profile("p").ExtendedUsage; !slices.Equal(got, []string{"serverAuth"}) {
			t.Errorf("a current client stored the purposes %q", got)
		}

		n.ledger.Must(t, &command.SetProfile{Name: "p", Terms: terms})
		terms.DefaultValidity = lifecycle.Day
		_ = refused(t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms, Comment: applyComment}), wire.Invalid)
		op := get[wire.Operation](t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms}))
		if got := n.ledger.View().Profile("p").ExtendedUsage; !slices.Equal(got, []string{"serverAuth"}) || len(op.Warnings) == 0 {
			t.Errorf("an edited profile has the purposes %q, with warnings %q", got, op.Warnings)
		}
	}
}

func TestOlderClientRewritesProfile(t *testing.T) {
	n, path := start(t), wire.Path(wire.PathProfile, "p")
	stored := compose.BuiltinProfiles()["server"]
	stored.MaxKeyLifetime = 365 * lifecycle.Day
	same := compose.BuiltinProfiles()["server"]
	edited, unstored := same, same
	edited.DefaultValidity, unstored.Store = lifecycle.Day, new(false)
	for name, c := range map[string]struct {
		set      wire.SetProfile
		headers  []string
		retained bool
	}{
		"edit and removal": {wire.SetProfile{Terms: edited}, nil, false},
		"older apply":      {wire.SetProfile{Terms: same, Comment: applyComment}, nil, true},
		"declared older":   {wire.SetProfile{Terms: same}, []string{wire.HeaderFormat, "5"}, true},
		"only a removal":   {wire.SetProfile{Terms: same}, nil, false},
		"declared current": {wire.SetProfile{Terms: edited}, []string{wire.HeaderFormat, "6"}, false},
		"based on a read":  {wire.SetProfile{Terms: edited, Comment: applyComment}, []string{wire.HeaderRead, compose.ReadDigest(compose.SetProfile("p", stored))}, false},
		"curl":             {wire.SetProfile{Terms: edited}, []string{"User-Agent", "curl/8.0"}, false},
	} {
		n.ledger.Must(t, compose.SetProfile("p", stored))
		get[wire.Operation](t, n.ask("admin", "POST", path, c.set, c.headers...))
		if got := n.ledger.View().Profile("p"); (got.MaxKeyLifetime != 0) != c.retained || got.DefaultValidity != c.set.Terms.DefaultValidity {
			t.Errorf("%s: stored %+v", name, got.ProfileTerms)
		}
	}

	wantUpgrade := func(set wire.SetProfile, headers ...string) {
		t.Helper()
		if e := refused(t, n.ask("admin", "POST", path, set, headers...), wire.Invalid); !strings.Contains(e.Hint, "upgrade the CLI") {
			t.Errorf("got %+v, want a hint to upgrade", e)
		}
	}
	n.ledger.Must(t, compose.SetProfile("p", stored))
	unstored.DefaultValidity, unstored.MaxValidity = lifecycle.Hour, lifecycle.Hour
	wantUpgrade(wire.SetProfile{Terms: unstored, Comment: applyComment})
	_ = refused(t, n.ask("admin", "POST", path, wire.SetProfile{Terms: unstored}, wire.HeaderSignature, wire.SignatureOffer), wire.SignatureRequired)
	wantUpgrade(wire.SetProfile{Terms: edited, Comment: applyComment}, wire.HeaderSignature, wire.SignatureOffer)
	_ = refused(t, n.ask("admin", "POST", path, wire.SetProfile{Terms: same}, wire.HeaderFormat, "new"), wire.Invalid)

	// The plan contains the field, so a client that does not know it cannot sign its removal.
	e := refused(t, n.ask("admin", "POST", path, wire.SetProfile{Terms: same}, wire.HeaderSignature, wire.SignatureOffer), wire.SignatureRequired)
	var plan command.SetProfile
	if err := command.Unmarshal(e.Signing.Plan, &plan); err != nil || plan.Terms.MaxKeyLifetime == 0 {
		t.Errorf("planned %+v: %v", plan.Terms, err)
	}

	// Retaining the requesters would grant them the new domain.
	ca := func(domain string, requesters ...string) lifecycle.ProfileTerms {
		return lifecycle.ProfileTerms{Names: []lifecycle.NameRule{{Requester: "*"}},
			CA: &lifecycle.SubordinateCA{Names: lifecycle.NameConstraints{PermittedDNS: []string{domain}}, Requesters: requesters}}
	}
	n.ledger.Must(t, compose.SetProfile("p", ca("a.test", "signer")))
	wantUpgrade(wire.SetProfile{Terms: ca("b.test"), Comment: applyComment})
	op := get[wire.Operation](t, n.ask("admin", "POST", path, wire.SetProfile{Terms: ca("b.test")}))
	if got := n.ledger.View().Profile("p").CA; len(got.Requesters) > 0 || !strings.Contains(strings.Join(op.Warnings, "\n"), "removes ca.requesters") {
		t.Errorf("stored %+v, with warnings %q", got, op.Warnings)
	}
}

func TestOlderClientRewritesSettings(t *testing.T) {
	n := start(t)
	format3 := n.ledger.View().Cluster().Settings
	format4 := format3
	format4.LeaderRegions = []string{"eu"}
	format5 := format4
	format5.AuditRetention = 30 * lifecycle.Day
	withTLS := func(s lifecycle.Settings) lifecycle.Settings {
		s.TLSIssuer, s.TLSNames = "tls", []string{"pki.test"}
		return s
	}
	edited := func(s lifecycle.Settings) lifecycle.Settings {
		s.MaxTokenTTL = 20 * lifecycle.Day
		return s
	}
	stored := withTLS(format5)
	for name, c := range map[string]struct{ sent, want lifecycle.Settings }{
		"format 5 edits and removes others": {edited(format3), edited(withTLS(format3))},
		"format 5 edits":                    {edited(format5), edited(stored)},
		"format 5 changes nothing":          {format5, stored},
		"format 5 removes a setting":        {format4, withTLS(format4)},
		"format 6 edits and removes others": {edited(withTLS(format3)), edited(withTLS(format3))},
	} {
		n.ledger.Must(t, &command.SetSettings{Settings: stored})
		get[wire.Operation](t, n.ask("admin", "PUT", wire.PathCluster, wire.SetCluster{Settings: c.sent}, "If-Match", wire.ETag(n.ledger.View().Cluster().Rev)))
		if got := n.ledger.View().Cluster().Settings; !bytes.Equal(command.Marshal(got), command.Marshal(c.want)) {
			t.Errorf("%s: stored %+v, want %+v", name, got, c.want)
		}
	}
	n.ledger.Must(t, &command.SetSettings{Settings: stored})
	signed := n.ask("admin", "PUT", wire.PathCluster, wire.SetCluster{Settings: edited(format5)},
		"If-Match", wire.ETag(n.ledger.View().Cluster().Rev), wire.HeaderSignature, wire.SignatureOffer)
	var plan command.SetSettings
	if err := command.Unmarshal(refused(t, signed, wire.SignatureRequired).Signing.Plan, &plan); err != nil || plan.Settings.TLSIssuer == "" {
		t.Errorf("a signed change: planned %+v: %v", plan.Settings, err)
	}
}

func TestOlderClientRewritesPolicy(t *testing.T) {
	n := start(t)
	n.create(createCI)
	older := n.ledger.View().Key("ci").Policy
	newer := older
	newer.Hashes = []lifecycle.Hash{lifecycle.SHA256}
	edited := older
	edited.RotateEvery = 20 * lifecycle.Day
	for i, c := range []struct {
		set    wire.SetPolicy
		format string
		hashes int
	}{
		{wire.SetPolicy{Policy: newer}, "", 1},
		{wire.SetPolicy{Policy: older, Owner: "new@example.com"}, "4", 1},
		{wire.SetPolicy{Policy: edited}, "4", 1},
		{wire.SetPolicy{Policy: older}, "", 0}, // released clients remove it this way
	} {
		get[wire.Operation](t, n.ask("admin", "PUT", wire.Path(wire.PathPolicy, "ci"), c.set, wire.HeaderFormat, c.format, "If-Match", wire.ETag(n.ledger.View().Key("ci").PolicyVersion)))
		if got := n.ledger.View().Key("ci").Policy.Hashes; len(got) != c.hashes {
			t.Errorf("request %d: stored the hashes %q", i, got)
		}
	}
}

func TestOlderClientKeepsIssuerSubject(t *testing.T) {
	n, path := start(t), wire.Path(wire.PathIssuerTerms, "partner")
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathIssuers, wire.CreateIssuer{Name: "partner", Kind: lifecycle.ExternalIssuer, Owner: "pki", Reason: "test",
		Terms: &wire.IssuerTerms{Subject: &[]string{"C=DE"}}}))
	visible := n.ledger.View().Issuer("partner").IssuerTerms
	visible.Subject = nil
	read, change := compose.ReadDigest(&command.SetIssuer{Issuer: "partner", Terms: visible}), wire.IssuerTerms{ShardCRL: new(true)}
	_ = refused(t, n.ask("admin", "POST", path, change, wire.HeaderFormat, "9", wire.HeaderRead, read), wire.PreconditionFailed)
	get[wire.Operation](t, n.ask("admin", "POST", path, change, wire.HeaderFormat, "8", wire.HeaderRead, read))
	if got := n.ledger.View().Issuer("partner"); !got.ShardCRL || !slices.Equal(got.Subject, []string{"C=DE"}) {
		t.Errorf("got %+v", got.IssuerTerms)
	}
}
