package authority_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestTimestampKeyWarnsAboutShortLivedIssuer(t *testing.T) {
	p, s := buildPKI(t)
	want := "stop verifying on " + p.Corp[0].Cert.NotAfter.UTC().Format(time.DateOnly)
	warns := func(name, purpose string) bool {
		t.Helper()
		key := spec(name)
		key.Purpose, key.Issuer = purpose, "corp"
		r, err := s.CreateKey(ctx, as("admin"), key)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(r.Warnings, func(w string) bool { return strings.Contains(w, want) })
	}
	if !warns("tsa", "timestamp") {
		t.Errorf("no warning contains %q", want)
	}
	if warns("app", "code") {
		t.Error("a code key has the warning")
	}
	terms := pki.Builtin("timestamp").Terms
	terms.DefaultValidity = lifecycle.Hour
	p.Ledger.Must(t, &command.SetProfile{Name: "timestamp", Terms: terms})
	if warns("short", "timestamp") {
		t.Error("a key whose certificate expires before its issuer has the warning")
	}
}
