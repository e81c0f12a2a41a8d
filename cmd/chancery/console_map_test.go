//go:build extended && !clientonly && !windows

package main

import (
	_ "embed"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var (
	//go:embed testdata/console/estate.sh
	estateScript string
	//go:embed testdata/console/large.js
	largeEstateScript string
	//go:embed testdata/console/answers.js
	answersScript string
)

func TestConsoleTrustMap(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	env, work := append(os.Environ(), startCluster(t, "--nodes", "1")...), t.TempDir()
	// The verifier is named like a property of every JavaScript object.
	owner, verifier, machine := hostile[:120], "constructor", strings.Repeat("w", 60)
	if *pictures {
		owner, verifier = "web@example.com", "edge-nginx"
	}
	env = append(env, "PATH="+filepath.Dir(shell(t, env, `echo "$DEV"`))+":"+os.Getenv("PATH"), "OWNER="+owner, "VERIFIER="+verifier, "MACHINE="+machine)
	run := func(script string) string { return shell(t, env, "cd '%s'\n%s", work, script) }
	signIn(t, b, env)
	b.shows("overview", "Nothing is wrong.", "Nothing is revoked")
	run(estateScript)
	kid := run(`jq -r '.keys[0].kid' mirror.out`)
	serial := run(`openssl x509 -in old.data.pem -noout -serial`)

	b.reload(b.run(`return location.href`))
	b.wait("the overview", `document.querySelector('nav a')`)
	for _, width := range []int{390, 1280} {
		b.width(width)
		b.shows("map", "corp-root 7 certificates", "logins 1 certificate", "mirror trusts revoked", "envoy unknown", "postgres trusts revoked", verifier+" loaded, not tested")
		b.shows("map?owner="+url.QueryEscape(owner), "2 keys", "releases")
		b.shows("map/corp-root", "Valid certificates 7 ", "CAs and keys below 4 ", "Consumers 4 ", "cert-manager", owner)
		b.shows("issuers/corp-root", "web-ca", owner, "Download root certificates")
		b.shows("overview", "Something revoked is still accepted.", "2 of 5 consumers", "mirror on 1 machine", "Nothing is late", "Key releases has leaked", "revoked certificate old.data.test")
		b.shows("revocations", "postgres on 1 machine")
		b.shows("certificates/"+strings.ToLower(strings.TrimPrefix(serial, "serial=")), "Who still accepts it? postgres", machine+" ")
		b.shows("keys", "artifact, ES256", "leaked, still trusted", "1 consumer trusts revoked")
		b.shows("consumers", "5 consumers", owner)
		b.shows("consumers/"+verifier, owner, machine, "not probed")
		b.shows("principals", "admin:pay-*")
		b.shows("principals/cert-manager", "web-ca", owner)
		b.shows("denials?principal=pat", "key.rotate", "Only the journal of n1")
		b.shows("search?q="+url.QueryEscape(owner), owner, "Nothing found")
	}
	b.shows("map/web-ca", "Valid certificates 3 ", "cert list --issuer web-ca", "same root may also trust it: postgres, envoy and pay-gateway")
	for _, node := range []string{`state: 'active', unavailable: true`, `state: 'suspended'`, `state: 'deactivated'`} {
		if got := b.run(`const s = healthOf({name: 'releases', ` + node + `}); return s.kind + ' ' + s.label`); got != "red leaked key trusted" {
			t.Errorf("a leaked key with %s is shown as %q", node, got)
		}
	}
	b.shows("map/pay-receipts", "Consumers Unknown")
	b.checkAnswers()
	b.checkCertificatePages()
	b.shows("log?f=off", "releases v1 was revoked", "of data-ca revoked", "no older results")
	b.shows("log?f=all", "Older records have not been searched")
	b.shows(b.run(`return document.querySelector('.pager a').hash.slice(2)`), "Newest")
	b.shows("log?day=2001-01-01", "No matching events")
	b.shows("certificates?q="+url.QueryEscape(serial), "old.data.test")
	for text, heading := range map[string]string{serial: "old.data.test", kid: "releases", "envoy": "envoy", "db-oper": "db-operator"} {
		b.keys("/" + text + "\ue007")
		b.wait("the result for "+text, `document.querySelector('h1').textContent === arguments[0]`, heading)
	}
	if *pictures {
		b.picture("map/corp-root", "../../docs/images/console-map.png")
	}

	b.checkCertificateStatuses(run)
	b.checkConsumerEvents(run)

	b.visit("map/web-ca")
	run(`chancery key revoke web-ca --reason keyCompromise`)
	b.wait("the revocation on the open map", `document.querySelector('.map path.red')`)
	b.shows("map/corp-root", "Valid certificates 4 ", verifier+" trusts revoked")

	b.checkRevokedCA(run)

	b.signOut(env)
	b.signInWith(func() string { return run("cat pat.token") }, `me`)
	b.checkTeamLead(kid)
	b.checkLargeMap()
}

// shows visits a page, and returns its text with single spaces.
func (b *browser) shows(page string, want ...string) string {
	b.t.Helper()
	text := strings.Join(strings.Fields(b.visit(page)), " ")
	for _, w := range want {
		if !strings.Contains(text, w) {
			b.t.Errorf("%s lacks %q:\n%s", page, w, text)
		}
	}
	return text
}

// checkAnswers gives the overview responses that a healthy test cluster does not produce.
func (b *browser) checkAnswers() {
	b.t.Helper()
	if failures := b.run(answersScript); failures != "" {
		b.t.Errorf("the overview's answers are wrong:\n%s", failures)
	}
}

func (b *browser) checkCertificatePages() {
	b.t.Helper()
	b.shows("certificates", "7 certificates expire within five weeks")
	if got := b.run(`return String([...document.querySelectorAll('.cal b')].reduce((sum, e) => sum + Number(e.textContent), 0))`); got != "7" {
		b.t.Errorf("the days of the calendar add up to %s, want 7", got)
	}
	// The choice must survive a refresh, which resets a field that does not have the focus.
	b.run(`const e = document.querySelector('main select'); e.value = 'mesh-ca'; e.dispatchEvent(new Event('input', { bubbles: true })); e.value = ''; return ''`)
	b.wait("the certificates of one issuer", `location.hash === '#/certificates?issuer=mesh-ca' && document.querySelector('h1').textContent === '2 current certificates of mesh-ca'`)

	names := func() []string {
		return strings.Fields(b.run(`return [...document.querySelectorAll('main td:first-child b')].map(e => e.textContent).join(' ')`))
	}
	link := func(text string) string {
		return b.run(`return [...document.querySelectorAll('.pager a')].find(e => e.textContent === arguments[0])?.hash.slice(2) || ''`, text)
	}
	b.visit("certificates?q=test")
	want := names()
	usual := b.run(`const usual = rowsPerPage; rowsPerPage = 3; return String(usual)`)
	defer b.run(`rowsPerPage = Number(arguments[0]); return ''`, usual)
	var got []string
	for page := "certificates?q=test"; page != "" && len(got) <= len(want); page = link("Next") {
		b.visit(page)
		got = append(got, names()...)
	}
	if len(want) != 7 || !slices.Equal(got, want) {
		b.t.Fatalf("the pages list %v, want the 7 certificates %v", got, want)
	}
	b.shows(link("Previous"), "Page 2", want[3])
}

// checkCertificateStatuses issues certificates of mesh-ca, and revokes them at the end.
func (b *browser) checkCertificateStatuses(run func(string) string) {
	b.t.Helper()
	run(`chancery cert issue --issuer mesh-ca --dns brief.test --ttl 1m --out brief.pem --key-out brief.key
		chancery cert renew brief.pem --key-file brief.key`) // a short certificate can be late only if it is a renewal
	serial := run(`chancery cert issue --issuer mesh-ca --dns bücher.test --out idn.pem --key-out idn.key >/dev/null
		openssl x509 -in idn.pem -noout -serial | cut -d= -f2 | tr A-F a-f`)
	b.shows("certificates/"+serial, "Status good", "Valid until 2")
	b.shows("certificates?q="+url.QueryEscape(" bücher "), "1 current certificate", "xn--bcher-kva.test")
	b.shows("certificates?q="+serial, "1 current certificate")
	b.shows("certificates?issuer=web-ca&q="+serial, "0 current certificates", "Matches outside this selection")
	b.shows("certificates?f=revoked&q="+serial, "0 revoked certificates")

	b.visit("certificates?f=hold")
	run(`chancery cert revoke idn.pem --reason certificateHold`)
	b.wait("the certificate on hold", `document.querySelector('h1').textContent === '1 certificate on hold'`)
	for _, page := range []string{"certificates?q=bcher", "search?q=bcher", "certificates/" + serial} {
		b.shows(page, "xn--bcher-kva.test", "on hold")
	}
	run(`chancery cert revoke idn.pem --reason superseded`)

	// No event announces that a certificate has become late, or has expired.
	b.visit("certificates?f=late")
	b.wait("the late certificate", `document.querySelector('main tbody')?.textContent.includes('brief.test')`)
	b.wait("the lapsed certificate", `document.querySelector('main tbody')?.textContent.includes('brief.testexpired')`)
	b.visit("certificates")
	b.wait("its count", `document.querySelector('h1').textContent.startsWith('1 certificate is late')`)
	b.wait("its count in the menu", `document.querySelector('nav a[href="#/certificates"]').textContent.endsWith('1 late')`)
	b.shows("certificates", "Expired without a renewal")
	b.shows("overview", "1 late renewal", "brief.test")
	run(`chancery cert revoke brief.pem --reason cessationOfOperation`)
}

// checkConsumerEvents leaves a waiver that checkTeamLead must not see.
func (b *browser) checkConsumerEvents(run func(string) string) {
	b.t.Helper()
	run(`chancery consumer waive mirror --key releases --version 2 --gate activate --comment 'INC-77 of another team'`)
	b.shows("log?f=all", "mirror was waived for releases")

	// The probe's endpoint is the node's own API, which does not behave like a service of mesh-ca.
	run(`chancery consumer register probed --key mesh-ca --probe-as chancery-probe --clients-only --owner mesh@example.com --out probed.enrolment
		chancery consumer enrol probed --enrolment probed.enrolment --probe-key --context-out probed.context`)
	b.visit("log?f=all")
	b.wait("the test certificates", `/test certificates? .*for probed issued/.test(document.querySelector('main').textContent)`)
	if text := b.visit("log"); strings.Contains(text, "test certificate") {
		b.t.Errorf("the first view of the log has routine events:\n%s", text)
	}
	run(`env -u CHANCERY_CERT -u CHANCERY_CERT_KEY chancery --context ./probed.context consumer run probed --roots root.pem --out probed.pem --once \
		--probe "https://${N1#https://}/nosuch" || true`)
	b.visit("consumers/probed")
	b.wait("the failing endpoint", `document.querySelector('main').textContent.includes('/nosuch fails')`)
	b.visit("consumers/probed")
}

// checkRevokedCA reads a certificate of web-ca, which is revoked as compromised.
func (b *browser) checkRevokedCA(run func(string) string) {
	b.t.Helper()
	serial := run(`openssl x509 -in www.web.pem -noout -serial | cut -d= -f2 | tr A-F a-f`)
	if text := b.shows("certificates/"+serial, "Status unverifiable", "A CA in its chain was revoked", "Who still accepts it?"); strings.Contains(text, "cert renew") {
		b.t.Errorf("the page suggests a renewal that would fail:\n%s", text)
	}
	b.shows("certificates?f=good&issuer=web-ca", "0 good certificates")
	b.shows("search?q=www.web", "www.web.test certificate, unverifiable")
}

func (b *browser) checkTeamLead(hiddenKID string) {
	b.t.Helper()
	for page, want := range map[string]string{
		"map": "pay-receipts", "map/corp-root": "Signers 2+", "consumers": "pay-gateway", "renewals?f=all": "api.pay.test",
		"principals": "pay-api", "principals/pay-api": "pay-receipts", "log?f=all": "pay-receipts was created", "search?q=" + hiddenKID: "Nothing found",
	} {
		text := b.shows(page, want, "Your roles may hide")
		for _, hidden := range []string{"releases", "logins", "cert-manager", "db-operator", "data-ca", "postgres", "www.web.test", "mirror", "INC-77"} {
			if strings.Contains(text, hidden) {
				b.t.Errorf("%s shows %s to another team's lead:\n%s", page, hidden, text)
			}
		}
	}
	b.shows("consumers/pay-gateway", "pay-ca trusts revoked")
	b.shows("overview", "1 of 1 consumer", "Your roles may hide the tokens, keys and certificates of others")
	b.shows("map/corp-root", "not checked")
	b.visit("keys")
	b.wait("the number of readable keys in the sidebar",
		`document.querySelector('nav a[href="#/keys"]').textContent === 'Keys' + document.querySelectorAll('main tbody tr').length`)
	b.shows("denials", "Your roles do not allow")
	for page, hidden := range map[string]string{"map/": "releases", "log?key=": "releases", "principals/": "db-operator"} {
		if got, want := strings.ReplaceAll(b.visit(page+hidden), hidden, "nosuch"), b.visit(page+"nosuch"); got != want {
			b.t.Errorf("%s reveals that %s exists:\n%s\nwant:\n%s", page, hidden, got, want)
		}
	}
}

func (b *browser) checkLargeMap() {
	b.t.Helper()
	b.run(largeEstateScript)
	b.shows("map/root", "Valid certificates 30 000", "CAs and keys below 60 ", "53 more CAs")
	b.shows("map", "2 000 keys", "key-1999", "app-199 trusts revoked", "ca-60 500 certificates cannot sign")
	if got := b.run(`return String(document.querySelector('.map').offsetHeight < 1300)`); got != "true" {
		b.t.Error("the map grows with the number of keys")
	}
	b.shows(b.run(`return document.querySelector('.card.rest').hash.slice(2)`), "29 more CAs")
}
