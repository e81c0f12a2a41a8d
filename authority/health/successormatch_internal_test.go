package health

import (
	"crypto/x509"
	"encoding/binary"
	"testing"

	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// sharedName returns certificates for one name and token that last 100 minutes, issued at these minutes.
func sharedName(t *testing.T, minutes ...int) (*Validity, []*lifecycle.Certificate) {
	l := ledgertest.New(t)
	ledgertest.Genesis(t, l)
	var certs []*lifecycle.Certificate
	for i, minute := range minutes {
		var unique [13]byte
		binary.BigEndian.PutUint32(unique[9:], uint32(i))
		at := l.Clock().At().Add(lifecycle.Milliseconds(minute) * lifecycle.Minute)
		certs = append(certs, &lifecycle.Certificate{Serial: lifecycle.NewSerial(at, unique), State: lifecycle.CertIssued, DNS: []string{"web.test"}, SPKIHash: unique[:],
			Requester: "web", IssuedAt: at, NotBefore: at, NotAfter: at.Add(100 * lifecycle.Minute)})
	}
	return NewValidity(l.View(), certs[len(certs)-1].IssuedAt), certs
}

func TestLargeFleetWithOneNameIsPaired(t *testing.T) {
	const replicas = maxPerName / 2
	minutes := make([]int, 2*replicas-1) // one replica does not renew
	for i := replicas; i < len(minutes); i++ {
		minutes[i] = 67
	}
	v, certs := sharedName(t, minutes...)
	found, unreplaced := matchSuccessors(v, certs, nil, new(archived)).result(), 0
	for _, cert := range certs[:replicas] {
		if found[cert.Serial].successor == nil {
			unreplaced++
		}
	}
	if unreplaced != 1 {
		t.Errorf("%d certificates have no successor, want 1", unreplaced)
	}
}

func TestUnreadArchiveAllowsOnlyRenewalsOnTime(t *testing.T) {
	for minute, replaces := range map[int]bool{30: false, 67: true} {
		v, certs := sharedName(t, 0, minute)
		got := matchSuccessors(v, certs, nil, &archived{omittedUntil: certs[1].IssuedAt}).result()[certs[0].Serial]
		if (got.successor != nil) != replaces || got.doubt != doubtArchive {
			t.Errorf("successor after %d minutes: %+v", minute, got)
		}
	}
}

func TestTooManyCertificatesCountAsNotReplaced(t *testing.T) {
	v, certs := sharedName(t, make([]int, maxPerName+1)...)
	all, err := v.successions()
	if err != nil {
		t.Fatal(err)
	}
	for _, cert := range certs {
		all.serials["web.test"] = append(all.serials["web.test"], cert.Serial)
	}
	if got, err := v.RenewalOf(certs[1]); err != nil || !got.Needed || got.Warning() != string(doubtTooMany) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// Unlike a token, an account identifies one machine, so the unread archive is no reason for doubt.
func TestACMEAccountReplacesAtAnyTime(t *testing.T) {
	for account, replaces := range map[string]bool{"first": true, "second": false} {
		v, certs := sharedName(t, 0, 30)
		certs[0].Account = "first"
		certs[1].Account = account
		got := matchSuccessors(v, certs, nil, &archived{omittedUntil: certs[1].IssuedAt}).result()[certs[0].Serial]
		if (got.successor != nil) != replaces || got.doubt != "" {
			t.Errorf("ordered by the %s account: %+v", account, got)
		}
	}
}

func TestACMEClientMovesToAnotherIssuer(t *testing.T) {
	for name, tc := range map[string]struct {
		edit     func(next *lifecycle.Certificate)
		replaces bool
	}{
		"another issuer":    {func(*lifecycle.Certificate) {}, true},
		"same issuer":       {func(next *lifecycle.Certificate) { next.Issuer = "old" }, false},
		"another requester": {func(next *lifecycle.Certificate) { next.Requester = "other" }, false},
		"without ACME":      {func(next *lifecycle.Certificate) { next.Account = "" }, false},
	} {
		v, certs := sharedName(t, 0, 30)
		old, next := certs[0], certs[1]
		old.Issuer, old.Account = "old", "first"
		next.Issuer, next.Account = "new", "second"
		tc.edit(next)
		if got := matchSuccessors(v, certs, nil, new(archived)).result()[old.Serial]; (got.successor != nil) != tc.replaces {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestSuccessorCoversPurposes(t *testing.T) {
	type usages = []x509.ExtKeyUsage
	const server, client, code = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageCodeSigning
	for name, tc := range map[string]struct {
		old, next      usages
		isServer, want bool
	}{
		"same":                            {usages{server}, usages{server}, true, true},
		"client for a server":             {usages{server}, usages{client}, true, false},
		"server for a client":             {usages{client}, usages{server}, true, false},
		"server for a server with both":   {usages{server, client}, usages{server}, true, true},
		"client for a server with both":   {usages{server, client}, usages{client}, true, false},
		"client for a person with both":   {usages{server, client}, usages{client}, false, true},
		"another purpose is lost":         {usages{server, client, code}, usages{server, client}, true, false},
		"client for an unlimited server":  {nil, usages{client}, true, false},
		"server for an unlimited server":  {nil, usages{server}, true, true},
		"unlimited for a limited purpose": {usages{code}, nil, false, true},
	} {
		old, next := &purposes{known: tc.old}, &purposes{known: tc.next}
		if got := next.cover(old, tc.isServer); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}
