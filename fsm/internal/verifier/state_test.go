package verifier

import (
	"math"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

type (
	sample  = lifecycle.ProbedSample
	samples = []lifecycle.ProbedSample
	probe   = lifecycle.ProbeResult
	row     = lifecycle.Confirmation
)

// Entry 10 revokes the key pair "k", or a certificate of it, at the time 100.
const (
	revokedAt = 100
	now       = 200
)

var (
	ofKey    = sample{KID: "k", At: 150}
	otherKey = sample{KID: "other"}
	earlier  = sample{KID: "k", Index: 9, Serial: "earlier"}
	same     = sample{KID: "k", Index: 10, Serial: "same", At: 150}
	later    = sample{KID: "k", Index: 11, Serial: "later", At: 150}
	released = sample{KID: "k", Index: 12, Serial: "released"}
)

func revocation(purpose lifecycle.Purpose, certIndex, listedIndex uint64) Revocation {
	return Revocation{Purpose: purpose, KID: "k", At: revokedAt, RemovedAt: revokedAt, CertIndex: certIndex, ListedIndex: listedIndex,
		Stands: func(s sample) bool { return s != released }}
}

func machine(files lifecycle.VerifierFiles, edits ...func(*row)) *row {
	r := &row{At: revokedAt, ExpiresAt: now + 1, Report: &lifecycle.VerifierReport{Files: files}}
	for _, edit := range edits {
		edit(r)
	}
	return r
}

func withKey(r *row)      { r.KIDs = []string{"k"} }
func withoutChain(r *row) { r.Report.RejectedCAs = []string{"k"} }
func expired(r *row)      { r.ExpiresAt = now }
func early(r *row)        { r.At = revokedAt - 1 }

func list(kid string, index uint64) func(*row) {
	return func(r *row) { r.Report.Lists = []lifecycle.LoadedList{{KID: kid, Index: index}} }
}

func probed(p probe) func(*row)   { return func(r *row) { r.Report.Probe = &p } }
func accepts(s sample) func(*row) { return probed(probe{Accepted: samples{s}}) }
func rejects(s sample) func(*row) { return probed(probe{Rejected: samples{s}}) }

func TestStateOf(t *testing.T) {
	const keys, crls, none = lifecycle.KeyFiles, lifecycle.CRLFiles, lifecycle.NoFiles
	jwt := revocation(lifecycle.ForToken, 0, 0)
	ca, cert := revocation(lifecycle.ForCertificate, 0, 0), revocation(lifecycle.ForCertificate, 10, 10)
	sshCA, sshCert := revocation(lifecycle.ForSSH, 0, 10), revocation(lifecycle.ForSSH, 10, 10)
	server, recertified, published := cert, ca, jwt
	server.Untestable = "a server"
	recertified.CertifiedAt = revokedAt
	published.RemovedAt = 0
	crossSigned := cert
	crossSigned.CertifiedAt = revokedAt + 1
	renewed := ca
	renewed.CertifiedAt = math.MaxInt64
	moved := renewed
	moved.NewPathAt = func() lifecycle.Instant { return math.MaxInt64 }
	belowMoved := cert
	belowMoved.NewPathAt = moved.NewPathAt
	current := list("k", 10)
	for name, c := range map[string]struct {
		revoked Revocation
		machine *row
		want    string // the start of "state: detail"
	}{
		"has the key":            {jwt, machine(keys, withKey), "trusts: it has the key"},
		"dropped the key":        {jwt, machine(keys), "loaded: its running service was not probed"},
		"reported too early":     {jwt, machine(keys, early), "silent: it may have"},
		"lacks a published key":  {published, machine(keys), "loaded"},
		"lacked a published key": {published, machine(keys, expired), "silent"},
		"accepted as a control":  {jwt, machine(none, withKey), "trusts: the running service accepted the key"},
		"no files":               {jwt, machine(none), "silent: it reports no files"},
		"no files, trusted CA":   {cert, machine(none, withKey), "silent: it reports no files"},

		"JWKS of a CA":            {ca, machine(keys), "silent: it reports public keys"},
		"no CRL":                  {cert, machine(crls), "trusts: its roots"},
		"older CRL":               {cert, machine(crls, list("k", 9)), "trusts"},
		"current CRL":             {cert, machine(crls, current), "loaded"},
		"CRL of the revoked CA":   {ca, machine(crls, current), "trusts"},
		"no chain":                {ca, machine(crls, withoutChain, early), "loaded"},
		"no chain, then silent":   {ca, machine(crls, withoutChain, expired), "loaded"},
		"no chain long ago":       {ca, machine(crls, withoutChain, early, expired), "trusts"},
		"before a later chain":    {crossSigned, machine(crls, withoutChain), "trusts"},
		"before a mere renewal":   {renewed, machine(crls, withoutChain), "loaded"},
		"before a later parent":   {moved, machine(crls, withoutChain), "trusts"},
		"before a path above it":  {belowMoved, machine(crls, withoutChain), "trusts"},
		"before the CA's new one": {recertified, machine(crls, withoutChain, early), "trusts"},

		"no KRL":          {sshCert, machine(keys, withKey), "silent: it reports no KRL"},
		"older KRL":       {sshCert, machine(keys, withKey, list("", 9)), "trusts: it has an older KRL"},
		"older KRL only":  {sshCert, machine(keys, list("", 9)), "loaded"},
		"current KRL":     {sshCert, machine(keys, withKey, list("", 10)), "loaded"},
		"KRL with the CA": {sshCA, machine(keys, withKey, list("", 10)), "loaded"},

		"rejects the key":         {jwt, machine(none, rejects(ofKey)), "tested"},
		"rejects another key":     {jwt, machine(keys, rejects(otherKey)), "loaded: its probe had no sample of this revocation, so"},
		"rejects, with old files": {jwt, machine(keys, withKey, rejects(ofKey)), "trusts: it has the key"},
		"rejects the certificate": {cert, machine(crls, current, rejects(same)), "tested"},
		"rejects a later one":     {cert, machine(crls, current, rejects(later)), "tested"},
		"rejects its CA":          {cert, machine(crls, current, rejects(ofKey)), "tested"},
		"rejects an earlier one":  {cert, machine(crls, current, rejects(earlier)), "loaded: its probe had no sample of this revocation, or no control"},
		"rejected a hold":         {cert, machine(crls, current, rejects(released)), "loaded"},
		"rejects only a leaf":     {ca, machine(crls, withoutChain, rejects(later)), "loaded"},
		"server, rejected":        {server, machine(none, rejects(same)), "loaded: a server"},
		"server, not rejected":    {server, machine(none, rejects(earlier)), "silent: it reports no files, and a server"},

		"accepts the key":         {jwt, machine(keys, accepts(ofKey)), "trusts: the running service accepted a sample."},
		"accepts another key":     {jwt, machine(keys, accepts(otherKey)), "silent: the running service accepted a sample of another"},
		"accepts the certificate": {cert, machine(crls, current, accepts(same)), "trusts"},
		"accepts an earlier one":  {cert, machine(crls, current, accepts(earlier)), "trusts"},
		"accepts a later one":     {cert, machine(crls, current, accepts(later)), "silent"},
		"accepts its CA":          {cert, machine(crls, current, accepts(ofKey)), "silent"},
		"accepted, then failed":   {jwt, machine(keys, probed(probe{Accepted: samples{ofKey}, Inconclusive: "x"})), "trusts: the running service accepted a sample, and"},
		"rejected, then failed":   {jwt, machine(keys, probed(probe{Rejected: samples{ofKey}, Inconclusive: "x"})), "silent: its probe is inconclusive"},
		"keeps a withdrawn key":   {jwt, machine(keys, probed(probe{Rejected: samples{ofKey}, Withdrawn: []string{"old"}})), "tested"},
	} {
		got := c.revoked.StateOf(c.machine, now)
		if !strings.HasPrefix(string(got.State)+": "+got.Detail+".", c.want) || (got.TestedAt == 150) != (c.want == "tested") {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}

func TestPresenceOf(t *testing.T) {
	const trusts, loaded = lifecycle.VerifierTrusts, lifecycle.VerifierLoaded
	fixed, pods := lifecycle.Consumer{}, lifecycle.Consumer{Ephemeral: true}
	for name, c := range map[string]struct {
		consumer lifecycle.Consumer
		row      row
		state    lifecycle.VerifierState
		want     Presence
	}{
		"silent":                {fixed, row{ExpiresAt: 1}, trusts, Present},
		"retired before":        {fixed, row{RetiredAt: revokedAt - 1}, trusts, Omitted},
		"retired after":         {fixed, row{RetiredAt: revokedAt}, trusts, Retired},
		"consumer retired":      {lifecycle.Consumer{RetiredAt: now}, row{}, trusts, Retired},
		"dropped, then retired": {fixed, row{RetiredAt: now}, loaded, Present},
		"running pod":           {pods, row{ExpiresAt: now + 1}, trusts, Present},
		"deleted before":        {pods, row{ExpiresAt: revokedAt - 1}, trusts, Omitted},
		"deleted after":         {pods, row{ExpiresAt: now}, trusts, Deleted},
		"dropped, then deleted": {pods, row{ExpiresAt: now}, loaded, Omitted},
	} {
		if got := PresenceOf(&c.consumer, &c.row, c.state, revokedAt, now); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
