//go:build extended && clients && linux && !clientonly

package main

import (
	"net/netip"
	"os"
	"os/user"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// TestSSOWithOIDCProvider logs in at npm's oidc-provider with Chromium, then uses sshd,
// certificates and the console until the account is disabled.
func TestSSOWithOIDCProvider(t *testing.T) {
	provider := os.Getenv("OIDC_PROVIDER")
	if provider == "" {
		t.Fatal("OIDC_PROVIDER is not set: run make clients-sso")
	}
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	b, s := startBrowser(t), newSSOShell(t)
	port := strconv.Itoa(int(netip.MustParseAddrPort(testport.Reserve(t)).Port()))
	issuer := "https://127.0.0.1:" + port
	// The console is on a follower, and on another site than the provider.
	follower := "https://" + s.run(`leader=$(chancery status -o json | jq -r .leader); address=$N1; test "$leader" != n1 || address=$N2; echo "${address#https://}"`)
	consoleURL := strings.Replace(follower, "127.0.0.1", "console.localhost", 1)
	s.env = append(s.env, "ME="+me.Username, "HOME="+s.dir, "BROWSER=true", "ISSUER="+issuer)
	servers := &sshShell{T: t, dir: s.dir, env: s.env}

	s.run(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=idp -addext subjectAltName=IP:127.0.0.1 -keyout idp.key -out idp.pem
echo '{"carol": ["eng"], "erin": ["eng", "pki"]}' >people.json`)
	servers.background("provider.log", "node", provider, port, consoleURL)
	s.run(`curl -sSf --noproxy '*' --retry 120 --retry-delay 1 --retry-all-errors --cacert idp.pem "$ISSUER/jwks" || { cat provider.log; exit 1; }
chancery idp add corp --issuer "$ISSUER" --audience chancery --ca idp.pem --sso --scope groups
chancery key create people --purpose ssh --owner it@example.com --reason logins
chancery key create hosts --purpose ssh --owner it@example.com --reason 'host keys'
chancery issuer create corp --owner pki@example.com --reason TLS --permit-dns dev.test
chancery principal add engineers --role signer:people --role signer:hosts --role signer:corp --jwt 'corp groups=eng'
chancery principal add pki --role auditor --jwt 'corp groups=pki'
profile() { printf '%s\n' "$2" '[[names]]' 'requester = "engineers"' "$3" >profile.toml; chancery profile set "$1" --file profile.toml; }
profile ssh-login 'usage = ["ssh-login"]' "logins = ['$ME']"
profile ssh-host 'usage = ["ssh-host"]' 'dns = ["localhost"]'
profile dev 'extended_usage = ["serverAuth"]' 'dns = ["*.dev.test"]'
chancery cluster set console_url=` + consoleURL + `
chancery key export people --format ssh >ca; touch ca.krl
chancery key export hosts --format ssh | sed 's/^/@cert-authority localhost /' >known_hosts
ssh-keygen -q -t ed25519 -N '' -f host`)

	// startLogin returns the first text in the command's output that matches pattern.
	startLogin := func(person, flags, pattern string) string {
		servers.background(person+".log", "bash", "-c", ssoFunctions+"as "+person+" login --sso corp "+flags+"; echo exit $?")
		return s.run(`until grep -oE '` + pattern + `' ` + person + `.log; do if grep exit ` + person + `.log; then cat ` + person + `.log; exit 1; fi; sleep 0.1; done`)
	}
	awaitLogin := func(person string) {
		s.run(`until grep '^exit' ` + person + `.log; do sleep 0.1; done; cat ` + person + `.log; grep 'exit 0' ` + person + `.log
as ` + person + ` auth whoami -o json | jq -e '.principal == "engineers" and .person == "` + person + `@example.test"'`)
	}
	b.open(startLogin("carol", "", "^https://.*"))
	b.enterAccount("carol")
	b.wait("the callback", `document.body?.innerText.includes('You can close this window')`)
	awaitLogin("carol")

	b.clearCookies()
	code := startLogin("erin", "--device --principal engineers", "[A-Z]{4}-[A-Z]{4}")
	b.open(issuer + "/device")
	b.run(`const form = document.forms[0]; form.user_code.value = arguments[0]; form.submit(); return ''`, code)
	b.wait("the confirmation", `document.forms[0]?.confirm`)
	b.run(`document.forms[0].submit(); return ''`)
	b.enterAccount("erin")
	awaitLogin("erin")

	s.run(`as carol ssh sign hosts --public-key host.pub --host localhost
as carol cert issue --issuer corp --profile dev --dns c.dev.test --out c.pem --key-out c.key
expire carol; as carol ssh renew host-cert.pub
expire carol; as carol cert renew c.pem --key-file c.key
fails carol@example.test as erin cert renew c.pem --key-file c.key
expire carol; concurrently carol
test "$(grep -c 'granted refresh_token' provider.log)" = 3`)
	servers.serve()
	s.run(`expire carol; eval "$(as carol agent --ssh people --login "$ME")"
trap 'kill $SSH_AGENT_PID' EXIT
ssh -F none -p ` + strconv.Itoa(servers.port) + ` -o BatchMode=yes -o UserKnownHostsFile=known_hosts -o GlobalKnownHostsFile=none -o StrictHostKeyChecking=yes "$ME"@localhost true
until grep 'Accepted publickey' sshd.log; do sleep 0.1; done
grep 'Accepted publickey.*engineers:carol@example.test/' sshd.log`)

	b.open(follower + "/console/")
	b.click("Sign in with corp")
	b.awaitAlert("works only at " + consoleURL)
	b.signInToConsole(consoleURL)
	s.run(`chancery token revoke --person erin@example.test`)
	b.wait("the end of the session", `document.getElementById('token')`)

	s.run(`echo '{"erin": ["eng"]}' >people.json; expire carol
fails 'chancery login --sso corp' as carol agent --ssh people
fails 'chancery login --sso corp' as carol cert renew c.pem --key-file c.key
fails 'chancery login --sso corp' as carol ssh renew host-cert.pub
cp erin/prod.sso-login.json copy; as erin logout
cat copy >erin/prod.sso-login.json; expire erin
fails invalid_grant as erin auth whoami`)
}

// signInToConsole signs in as erin, who has two principals, and leaves her signed in as pki.
func (b *browser) signInToConsole(consoleURL string) {
	b.t.Helper()
	b.open(consoleURL + "/console/?code=forged&state=forged")
	b.awaitAlert("not started in this tab")
	b.run(`history.replaceState(null, '', '#/keys'); return ''`)
	b.clearCookies()
	b.click("Sign in with corp")
	b.enterAccount("erin")
	b.awaitAlert("several principals")

	b.clearCookies()
	b.complaints() // about the refusals above
	b.click("Continue as pki")
	b.enterAccount("erin")
	b.wait("the page that she asked for", `document.querySelector('nav a') && document.querySelector('main').innerText.includes('people')`)
	for expression, want := range map[string]string{
		`location.href`: consoleURL + "/console/#/keys",
		`me.person`:     "erin@example.test",
		`me.principal`:  "pki",
		`document.cookie + JSON.stringify(sessionStorage)`:                    "{}",
		`String(Math.round((Date.parse(me.expires_at) - Date.now()) / 36e5))`: "1", // hour; the ID token lasts ten minutes
	} {
		if got := b.run("return " + expression); got != want {
			b.t.Errorf("%s = %q, want %q", expression, got, want)
		}
	}
	if complaints := b.complaints(); strings.Contains(complaints, "Content Security Policy") || strings.Contains(complaints, "Uncaught") {
		b.t.Errorf("the browser complains:\n%s", complaints)
	}
	history := drive[struct{ Entries []struct{ URL string } }](b, "POST", "/goog/cdp/execute", map[string]any{"cmd": "Page.getNavigationHistory", "params": struct{}{}})
	for _, entry := range history.Entries {
		if strings.HasPrefix(entry.URL, consoleURL) && strings.Contains(entry.URL, "code=") {
			b.t.Errorf("the tab's history contains %s", entry.URL)
		}
	}
}

func (b *browser) enterAccount(account string) {
	b.t.Helper()
	b.wait("the provider's login form", `document.getElementById('login')`)
	b.run(`const form = document.getElementById('login'); form.account.value = arguments[0]; form.submit(); return ''`, account)
}

// clearCookies ends the browser's session at the provider.
func (b *browser) clearCookies() {
	b.t.Helper()
	drive[any](b, "POST", "/goog/cdp/execute", map[string]any{"cmd": "Network.clearBrowserCookies", "params": struct{}{}})
}
