package verifier

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Entry 10 revokes the certificates "same" and "twin". The others were issued or offered with entry 11, and
// revoked by entry 12, except "old", which is older than entry 10.
var (
	twin      = sample{KID: "k", Index: 10, Serial: "twin"}
	fresh     = sample{KID: "k", Index: 12, Serial: "fresh", At: 150}
	old       = sample{KID: "k", Index: 12, Serial: "old", At: 150}
	testCert  = sample{KID: "k", Index: 12, Serial: "test", Test: true, At: 150}
	laterTest = sample{KID: "k", Index: 14, Serial: "later test", Test: true, At: 150}

	unusedBefore = map[string]uint64{"same": 5, "twin": 5, "old": 10, "fresh": 11, "test": 11, "later test": 12}
)

func causesOf(list []sample) (causes []Causes) {
	for _, s := range list {
		causes = append(causes, Causes{s})
	}
	return causes
}

func rejecting(list ...sample) EndpointRound {
	return EndpointRound{Round: Round{HasControl: true, Rejected: causesOf(list)}}
}

// admitting is a round before the revocation of a certificate.
func admitting(s sample) EndpointRound {
	r := rejecting()
	r.Valid = samples{{KID: s.KID, Serial: s.Serial, Test: s.Test, CoversBefore: unusedBefore[s.Serial]}}
	return r
}

// accepting is a round after the revocation.
func accepting(s sample) EndpointRound {
	r := admitting(s)
	r.Accepted = causesOf(samples{s})
	return r
}

func at(target string, r EndpointRound) EndpointRound {
	r.Target = target
	return r
}

func pendingWith(r EndpointRound) EndpointRound {
	r.Pending = true
	return r
}

var (
	failing = EndpointRound{Round: Round{Inconclusive: "x"}}
	pending = EndpointRound{Pending: true}
	forging = EndpointRound{AcceptsForgery: true}
	early12 = EndpointRound{Round: Round{HasControl: true}, Undecided: []string{"k"}}
)

// A history has the rounds of each report of one machine.
type history [][]EndpointRound

func alone(rounds ...EndpointRound) (h history) {
	for _, r := range rounds {
		h = append(h, []EndpointRound{at("a", r)})
	}
	return h
}

func (h history) applyTo(m *row, purpose lifecycle.Purpose) *row {
	for n, rounds := range h {
		m.Report.Endpoints = EndpointMerge{Purpose: purpose, Index: uint64(100 + n), Now: now, URLsOf: urlsOf}.Merge(*m.Report, rounds)
		m.Report.Probe = Summarize(m.Report.Endpoints)
	}
	return m
}

func certificates(purpose lifecycle.Purpose, serials ...string) Revocation {
	r := revocation(purpose, 10, 10)
	for _, serial := range serials {
		r.Certificates = append(r.Certificates, Certificate{KID: "k", Serial: serial, Index: 10})
	}
	return r
}

func TestStateOfEndpoints(t *testing.T) {
	jwt, ssh := revocation(lifecycle.ForToken, 0, 0), certificates(lifecycle.ForSSH, "same")
	cert, both := certificates(lifecycle.ForCertificate, "same"), certificates(lifecycle.ForCertificate, "same", "twin")
	unknown := certificates(lifecycle.ForCertificate)
	mutual, server := cert, cert
	mutual.Untestable, mutual.ClientsOnly = AlsoForServers, func(string) bool { return false }
	clientsOnly := mutual
	clientsOnly.ClientsOnly = func(string) bool { return true }
	server.Untestable, server.ClientsOnly = "a server", clientsOnly.ClientsOnly
	keys := func(edits ...func(*row)) *row { return machine(lifecycle.KeyFiles, edits...) }
	none := func(edits ...func(*row)) *row { return machine(lifecycle.NoFiles, edits...) }
	crls := func(edits ...func(*row)) *row { return machine(lifecycle.CRLFiles, append(edits, list("k", 10))...) }
	krl := func() *row { return keys(withKey, list("", 10)) }
	good, bad := rejecting(ofKey), accepting(ofKey)
	mixed, acceptsAndFails := good, failing
	mixed.Accepted, acceptsAndFails.Accepted = causesOf(samples{otherKey}), causesOf(samples{otherKey})
	noToken := rejecting()
	noToken.Untestable = []string{"k"}
	const noMore = "this revocation cannot be tested any more"
	const neverAccepted = "loaded: it rejected another revoked certificate"
	for name, c := range map[string]struct {
		revoked Revocation
		machine *row
		history history
		want    string // the start of "state: detail"
	}{
		"rejects the key":             {jwt, keys(), alone(good), "tested"},
		"no test JWT":                 {jwt, keys(), alone(noToken), "loaded: " + noMore},
		"no test JWT, without files":  {jwt, none(), alone(noToken), "silent: it reports no files, and " + noMore},
		"no test JWT after accepting": {jwt, keys(), alone(bad, noToken), "trusts: the running service accepted the revoked key, and that cannot"},
		"no test JWT after rejecting": {jwt, keys(), alone(good, noToken), "tested"},
		"no test JWT, then a sample":  {jwt, keys(), alone(noToken, rejecting()), "loaded: its probe has not tested"},
		"restarts":                    {jwt, keys(), alone(good, failing), "tested"},
		"restarts, without files":     {jwt, none(), alone(good, failing), "tested"},
		"restarts, with old files":    {jwt, keys(withKey), alone(good, failing), "trusts: it has the key"},
		"restarts after accepting":    {jwt, keys(), alone(bad, failing), "trusts: the running service accepted"},
		"pending":                     {jwt, keys(), alone(good, pending), "tested"},
		"pending, first":              {jwt, keys(), alone(pendingWith(good)), "loaded: its probe has not finished"},
		"pending, accepts":            {jwt, keys(), alone(good, pendingWith(bad)), "trusts"},
		"pending, accepts another":    {jwt, keys(), alone(good, pendingWith(accepting(otherKey))), "silent"},
		"pending after accepting":     {jwt, keys(), alone(bad, pendingWith(good)), "trusts"},
		"never conclusive":            {jwt, keys(), alone(failing), "loaded: its probe is inconclusive: x"},
		"never conclusive, no files":  {jwt, none(), alone(failing), "silent: its probe is inconclusive: x"},
		"accepted a control":          {jwt, none(withKey), alone(failing), "trusts"},
		"forgery":                     {jwt, keys(), alone(good, forging), "silent: the running service accepted a forgery"},
		"forgery, then down":          {jwt, keys(), alone(good, forging, failing), "silent: the running service accepted a forgery"},
		"forgery, then no sample":     {jwt, keys(), alone(good, forging, rejecting()), "loaded"},
		"forgery, then fixed":         {jwt, keys(), alone(forging, good), "tested"},
		"forgery after accepting":     {jwt, keys(), alone(bad, forging), "trusts"},
		"accepts another key":         {jwt, keys(), alone(good, accepting(otherKey)), "silent"},
		"mixed, then restarts":        {jwt, keys(), alone(mixed, failing), "tested"},
		"accepts another, then fails": {jwt, keys(), alone(good, acceptsAndFails), "silent"},
		"continues a released record": {jwt, keys(rejects(ofKey)), alone(failing), "tested"},

		"own revocation":         {cert, crls(), alone(rejecting(same)), "tested"},
		"its CA":                 {cert, crls(), alone(rejecting(ofKey)), "tested"},
		"the same entry":         {cert, crls(), alone(admitting(twin), rejecting(twin)), neverAccepted},
		"one of two":             {both, crls(), alone(rejecting(same)), neverAccepted},
		"both of two":            {both, crls(), alone(rejecting(same, twin)), "tested"},
		"unknown certificates":   {unknown, crls(), alone(rejecting(same)), neverAccepted},
		"never accepted":         {cert, crls(), alone(rejecting(fresh)), neverAccepted},
		"never accepted, no CRL": {cert, none(), alone(rejecting(fresh)), neverAccepted},
		"accepted first":         {unknown, crls(), alone(admitting(fresh), rejecting(fresh)), "tested"},
		"accepted too long":      {cert, crls(), alone(accepting(fresh), rejecting(fresh)), "tested"},
		"older than the leak":    {cert, crls(), alone(admitting(old), rejecting(old)), neverAccepted},
		"accepted as a forgery":  {cert, crls(), alone(admitting(fresh), forging, rejecting(fresh)), neverAccepted},
		"cache keeps the leak":   {cert, crls(), alone(accepting(same), rejecting(fresh)), "trusts"},
		"cache has expired":      {cert, crls(), alone(accepting(same), admitting(fresh), rejecting(fresh)), "tested"},
		"KRL":                    {ssh, krl(), alone(rejecting(fresh)), "tested"},

		"test certificate":        {cert, crls(), alone(admitting(testCert), early12, rejecting(testCert)), "tested"},
		"test, never accepted":    {cert, crls(), alone(rejecting(testCert)), "loaded: its probe has not tested"},
		"SSH test, not accepted":  {ssh, krl(), alone(rejecting(testCert)), "loaded"},
		"SSH test":                {ssh, krl(), alone(admitting(testCert), rejecting(testCert)), "tested"},
		"test, still accepted":    {cert, crls(), alone(rejecting(same), accepting(testCert)), "trusts"},
		"test, next one rejected": {cert, crls(), alone(accepting(testCert), admitting(laterTest), rejecting(laterTest)), "tested"},
		"test, next one unseen":   {cert, crls(), alone(accepting(testCert), rejecting(laterTest)), "trusts"},

		"mutual TLS":           {mutual, crls(), alone(rejecting(same)), "loaded: it rejected the certificate as a client"},
		"only clients":         {clientsOnly, crls(), alone(rejecting(same)), "tested"},
		"only for servers":     {server, crls(), alone(rejecting(ofKey)), "loaded: a server"},
		"both endpoints":       {jwt, keys(), history{{at("a", good), at("b", good)}}, "tested"},
		"one accepts":          {jwt, keys(), history{{at("a", good), at("b", bad)}}, "trusts: b: the running"},
		"one is new":           {jwt, keys(), history{{at("a", good)}, {at("a", good), at("b", pending)}}, "loaded: b: its probe has not"},
		"two after a released": {jwt, keys(rejects(ofKey)), history{{at("a", pending), at("b", pending)}}, "loaded"},
		"accepted elsewhere": {cert, crls(),
			history{{at("a", admitting(fresh)), at("b", rejecting())}, {at("a", rejecting(fresh)), at("b", rejecting(fresh))}}, "loaded: b: it rejected another"},

		"removed, tested":       {jwt, keys(), history{{at("a", good)}, nil}, "loaded: its running service was not probed"},
		"removed, accepting":    {jwt, keys(), history{{at("a", bad)}, nil}, "trusts: the running service accepted the revoked key, and is no longer"},
		"the bad one removed":   {jwt, keys(), history{{at("a", good), at("b", bad)}, {at("a", good)}, {at("a", good)}}, "trusts: b:"},
		"renamed":               {jwt, keys(), history{{at("a", bad)}, {at("b", failing)}}, "trusts: a:"},
		"corrected":             {jwt, keys(), history{{at("a", bad)}, {at("b", pending)}, {at("b", good)}}, "tested"},
		"another one added":     {jwt, keys(), history{{at("a", good), at("tls://b:1", bad)}, {at("a", good), at("tls://b:2", good)}}, "trusts: tls://b:1:"},
		"another path":          {jwt, keys(), history{{at("a", good), at("http://b/x (12ab)", bad)}, {at("a", good), at("http://b/y", good)}}, "tested"},
		"released, one is down": {jwt, keys(accepts(ofKey)), history{{at("a", good), at("b", failing)}}, "trusts: (earlier probes):"},
		"released, both reject": {jwt, keys(accepts(ofKey)), history{{at("a", good), at("b", good)}}, "tested"},
		"one replaces two":      {jwt, keys(), history{{at("a", good), at("b", bad)}, {at("c", good)}, {at("c", good)}}, "trusts: b:"},
		"added again":           {jwt, keys(), history{{at("a", bad)}, nil, {at("a", good)}}, "tested"},
		"released, accepting":   {jwt, keys(accepts(ofKey)), history{{at("a", failing), at("b", failing)}}, "trusts: (earlier probes):"},
	} {
		got := c.revoked.StateOf(c.history.applyTo(c.machine, c.revoked.Purpose), now)
		if len(c.machine.Report.Endpoints) == 1 {
			got.Detail = strings.TrimPrefix(got.Detail, "a: ")
		}
		if !strings.HasPrefix(string(got.State)+": "+got.Detail, c.want) || got.NeverAccepted != strings.Contains(c.want, "it rejected another") {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}

func TestATestExpiresWithoutItsCertificate(t *testing.T) {
	const late = now + lifecycle.Instant(outageGrace)
	cert, expired := certificates(lifecycle.ForCertificate, "same"), certificates(lifecycle.ForCertificate, "same")
	expired.Certificates[0].NotAfter = now - 1
	passed := []EndpointRound{admitting(fresh), rejecting(fresh)}
	then := func(rounds ...EndpointRound) history { return alone(slices.Concat(passed, rounds)...) }
	for name, c := range map[string]struct {
		revoked    Revocation
		history    history
		at         lifecycle.Instant
		want       lifecycle.VerifierState
		unrepeated bool
	}{
		"repeated":             {cert, then(rejecting(fresh)), late, lifecycle.VerifierTested, false},
		"just missing":         {cert, then(rejecting()), now, lifecycle.VerifierLoaded, true},
		"missing, then down":   {cert, then(rejecting(), failing), now, lifecycle.VerifierLoaded, true},
		"down, then missing":   {cert, then(failing, rejecting()), now, lifecycle.VerifierLoaded, true},
		"nothing to offer":     {cert, then(EndpointRound{}), late, lifecycle.VerifierLoaded, true},
		"only earlier ones":    {cert, then(rejecting(earlier)), late, lifecycle.VerifierLoaded, true},
		"back again":           {cert, then(rejecting(), rejecting(fresh)), late, lifecycle.VerifierTested, false},
		"another later one":    {cert, then(rejecting(old)), late, lifecycle.VerifierTested, false},
		"a short outage":       {cert, then(failing), late - 1, lifecycle.VerifierTested, false},
		"a long outage":        {cert, then(failing), late, lifecycle.VerifierLoaded, true},
		"after an outage":      {cert, then(failing, rejecting(fresh)), late, lifecycle.VerifierTested, false},
		"a test ends it":       {cert, then(failing, early12), late, lifecycle.VerifierTested, false},
		"the next test begins": {cert, then(early12), late, lifecycle.VerifierTested, false},
		"the leak has expired": {expired, then(rejecting()), late, lifecycle.VerifierTested, false},
		"a revoked key":        {cert, alone(rejecting(ofKey), rejecting()), late, lifecycle.VerifierTested, false},
	} {
		m := c.history.applyTo(machine(lifecycle.CRLFiles, list("k", 10)), lifecycle.ForCertificate)
		if got := c.revoked.StateOf(m, c.at); got.State != c.want || got.Unrepeated != c.unrepeated {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestAnOldAcceptanceOfAJWTNamesTheWayOut(t *testing.T) {
	m := alone(accepting(ofKey), rejecting()).applyTo(machine(lifecycle.KeyFiles), lifecycle.ForToken)
	m.Consumer, m.Instance = "api", "web-02"
	jwt := revocation(lifecycle.ForToken, 0, 0)
	for at, want := range map[lifecycle.Instant]bool{now: false, ofKey.At.Add(shortTestTokenLifetime): true} {
		got := jwt.StateOf(m, at)
		if got.State != lifecycle.VerifierTrusts || strings.Contains(got.Detail, "chancery consumer retire api --instance web-02") != want {
			t.Errorf("at %d: got %+v", at, got)
		}
	}
}

func TestARefusedKeyOutlastsAnInconclusiveRound(t *testing.T) {
	refusing := EndpointRound{Round: Round{HasControl: true, RefusedKeys: []string{"next"}}}
	m := history{{at("a", rejecting()), at("b", refusing)}, {at("a", rejecting()), at("b", failing)}}.applyTo(machine(lifecycle.KeyFiles), lifecycle.ForToken)
	if p := m.Report.Probe; !slices.Equal(p.RefusedKeys, refusing.RefusedKeys) || p.Inconclusive != "b: x" {
		t.Errorf("summary = %+v", p)
	}
	if p := (history{{at("a", rejecting()), at("b", rejecting())}}).applyTo(m, lifecycle.ForToken).Report.Probe; len(p.RefusedKeys) > 0 || p.Failed() {
		t.Errorf("summary after a good round = %+v", p)
	}
}

func TestEndpointsStayWithinTheirLimits(t *testing.T) {
	var h history
	for report := range 3 {
		var rounds []EndpointRound
		for n := range lifecycle.MaxEndpoints {
			r := EndpointRound{Target: fmt.Sprint(strings.Repeat("é", 120), report, " ", n), Round: Round{Inconclusive: strings.Repeat("é", 128)}}
			for kid := range 40 {
				r.Accepted = append(r.Accepted, Causes{{KID: fmt.Sprint(report, kid)}})
			}
			rounds = append(rounds, r)
		}
		h = append(h, rounds)
	}
	m := h.applyTo(machine(lifecycle.KeyFiles), lifecycle.ForToken)
	if err := m.Report.Check(); err != nil {
		t.Error(err)
	}
	if last := m.Report.Endpoints[lifecycle.MaxEndpoints]; !last.IsRemoved() || len(last.Result.Accepted) == 0 {
		t.Errorf("the removed endpoints became %+v", last)
	}
}
