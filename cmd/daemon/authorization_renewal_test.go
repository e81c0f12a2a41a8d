//go:build linux

package daemon

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"net/http"
	"testing"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// renewableTerms certify a key any number of times.
	renewableTerms = `{"subject":["CN=renewal"],"names_optional":true,"names":[{"requester":"*"}]}`
	// singleUseTerms limit keys to less than one certificate's validity, so each key is certified once.
	singleUseTerms = `{"subject":["CN=renewal"],"names_optional":true,"names":[{"requester":"*"}],"max_key_lifetime":"1m"}`
)

// renewalMatrix covers renewal with a new key, max_key_lifetime and the report of old keys.
func (f *tenantFixture) renewalMatrix() matrix {
	tooOld := expect{"key_too_old": asOwner}
	limit := apiRow{name: "profile.set", object: "$t-new", body: `{"terms":` + singleUseTerms + `}`}
	return matrix{
		rejections:  expect{unauthenticated: noCredential},
		entryPoints: []string{"profile.set", "cert.issue", "cert.renew", "report.certificates"},
		rows: []matrixRow{
			{"profile.set: max_key_lifetime", allUsers, expect{allowed: asAdmin}, func(t *testing.T, c callerSet) response {
				return f.callAPI(t, f.credential(c), f.target(c), limit)
			}},
			{"cert.issue: old key with a credential", asOwner, tooOld, func(t *testing.T, _ callerSet) response {
				old := f.issueRenewable(t, singleUseTerms)
				return f.requestForKey(t, old.profile, old.key)
			}},
			{"cert.renew: old key", asOwner, tooOld, func(t *testing.T, _ callerSet) response {
				old := f.issueRenewable(t, singleUseTerms)
				return f.selfRenew(t, old, old.key)
			}},
			{"cert.renew: new key", asOwner, expect{allowed: asOwner}, func(t *testing.T, _ callerSet) response {
				return f.selfRenew(t, f.issueRenewable(t, singleUseTerms), pkitest.Key(t))
			}},
			{"cert.renew: proof by the new key", asOwner, expect{denied: asOwner}, func(t *testing.T, _ callerSet) response {
				old := f.issueRenewable(t, singleUseTerms)
				old.key = pkitest.Key(t)
				return f.selfRenew(t, old, old.key)
			}},
			{"cert.renew: successor of a compromised key", asOwner, expect{"certificate_revoked": asOwner}, f.renewAfterTheft},
			{"cert.renew: profile that now issues CAs", asOwner, expect{denied: asOwner}, func(t *testing.T, _ callerSet) response {
				old := f.issueRenewable(t, renewableTerms)
				f.setProfile(t, old.profile, `{"subject":["CN=renewal"],"ca":{},"names":[{"requester":"*"}]}`)
				return f.selfRenew(t, old, pkitest.Key(t))
			}},
			{"report.certificates: old keys", allUsers, expect{allowed: asOwner | globalRoles | asSession, hidden: asOtherTenant | asOtherSession}, f.reportOldKey()},
		},
	}
}

// A renewable is a certificate of the owner, with a profile of its own.
type renewable struct {
	profile, serial string
	cert            *x509.Certificate
	key             *ecdsa.PrivateKey
}

func (f *tenantFixture) setProfile(t *testing.T, name, terms string) {
	f.setup(t, wire.Path(wire.PathProfile, name), `{"terms":`+terms+`}`)
}

func (f *tenantFixture) issueRenewable(t *testing.T, terms string) renewable {
	profile, key := "renewal-"+uuid.NewString()[:8], pkitest.Key(t)
	f.setProfile(t, profile, terms)
	return renewableOf(t, f.requestForKey(t, profile, key), key)
}

func renewableOf(t *testing.T, r response, key *ecdsa.PrivateKey) renewable {
	issued := fromJSON[wire.IssuedCertificate](t, r)
	return renewable{profile: issued.Profile, serial: issued.Serial, cert: parseLeaf(t, issued.PEM), key: key}
}

func (f *tenantFixture) requestForKey(t *testing.T, profile string, key *ecdsa.PrivateKey) response {
	in := wire.IssueCertificate{Profile: profile, CSR: pemText("CERTIFICATE REQUEST", csrOf(t, key))}
	return f.postAs(t, f.tenants[asOwner], "/v1/issuers/alice-ca/certificates", toJSON(t, in))
}

// selfRenew requests a successor for key, with a proof by the old key and no other credential.
func (f *tenantFixture) selfRenew(t *testing.T, old renewable, key *ecdsa.PrivateKey) response {
	id, now, csr := must(uuid.NewV7())(t).String(), f.n1.service.Now(), pemText("CERTIFICATE REQUEST", csrOf(t, key))
	proof := must(ecdsa.SignASN1(rand.Reader, old.key, sha256Of(issuing.RenewalStatement(old.cert.Raw, id, now, []byte(csr)))))(t)
	return f.post(t, credential{}, wire.Path(wire.PathRenewCertificate, old.serial),
		toJSON(t, wire.RenewCertificate{CSR: csr, At: wire.Time(now), Proof: proof}), wire.HeaderRequestID, id)
}

// renewAfterTheft renews a certificate that a thief moved to another key before the owner reported it.
func (f *tenantFixture) renewAfterTheft(t *testing.T, _ callerSet) response {
	stolen, key := f.issueRenewable(t, renewableTerms), pkitest.Key(t)
	successor := renewableOf(t, f.selfRenew(t, stolen, key), key)
	fromJSON[wire.Operation](t, f.postAs(t, f.tenants[asOwner], "/v1/certificates/"+stolen.serial+"/revoke", `{"reason":"keyCompromise"}`))
	return f.selfRenew(t, successor, key)
}

// reportOldKey is hidden if the report omits a key that was renewed before its profile got a limit.
func (f *tenantFixture) reportOldKey() sendFunc {
	var serial string
	return func(t *testing.T, c callerSet) response {
		if serial == "" {
			old := f.issueRenewable(t, renewableTerms)
			serial = renewableOf(t, f.selfRenew(t, old, old.key), old.key).serial
			f.setProfile(t, old.profile, singleUseTerms)
		}
		// A report for a given date is not cached.
		query := "?" + wire.QueryExpires + "=2000-01-01T00:00:00Z"
		r, _ := f.roundTrip(t, f.credential(c), http.MethodGet, f.apiURL(wire.PathCalendar+query), "")
		return r.showing(serial)
	}
}
