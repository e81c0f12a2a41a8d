//go:build extended && !clientonly && !windows

package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var pictures = flag.Bool("update-pictures", false, "write the pictures of docs/guides/monitoring.md anew")

// hostile is what somebody may write as a reason: HTML, quotes, text and marks from right to
// left, emoji, and more than fits into a line.
var hostile = `<img src=x onerror=document.title=1> "it's" $(reboot) ` + "\u05e9\u05dc\u05d5\u05dd\u200f \U0001f511 " + strings.Repeat("x", 400)

// TestConsole reads every page of the console in a real browser, from a real cluster, and
// follows a revocation there while a node is dead.
func TestConsole(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	env := startCluster(t)
	dir := ""
	for _, kv := range env {
		if v, is := strings.CutPrefix(kv, "DEV="); is {
			dir = v
		}
	}
	env = append(os.Environ(), append(env, "PATH="+filepath.Dir(dir)+":"+os.Getenv("PATH"))...)
	written := hostile
	if *pictures {
		written = "INC-4411: key store in a public repository"
	}
	env = append(env, "WRITTEN="+written)
	shell(t, env, `
		chancery key create ci --purpose artifact --owner release@example.com --reason "$WRITTEN" --label 'team=<b>"R&D"</b> שלום'
		chancery key create web --purpose token --owner auth@example.com --reason 'session tokens'
		chancery key create apt --purpose artifact --custody shared --no-escrow --owner release-engineering@example.com --reason 'sign the apt repository before each deployment'
		chancery consumer register deploy --key ci --owner deploy@example.com
		chancery issuer create corp --custody distributed --owner pki@example.com --reason 'internal TLS' --permit-dns corp.test --node n3
		chancery cert issue --issuer corp --dns vpn.corp.test --ttl 48h --out vpn.pem --key-out vpn.key
		ssh-keygen -q -t ed25519 -N '' -f ann
		chancery principal add ann --ssh-key ann.pub --role approver
		chancery token create ann --ttl 1h --out ann.token
		for verb in key.resume cluster.write principal.write; do printf '{"verb": "%%s", "needs": 1, "approvers": ["ann"]}\n' $verb; done | jq -s '{approvals: .}' > rules.json
		chancery cluster set --file rules.json
		chancery key suspend web --comment "$WRITTEN"
		chancery key resume web --comment "$WRITTEN" || test $? = 6
		id=$(chancery proposal list -o json | jq -r '.items[0].id')
		env -u CHANCERY_CERT -u CHANCERY_CERT_KEY CHANCERY_TOKEN_FILE=ann.token chancery proposal approve "$id" --ssh-key ann
		chancery key suspend web --comment "$WRITTEN"
		chancery key resume web --comment "$WRITTEN" || test $? = 6`)
	ended := shell(t, env, `chancery proposal list --state executed -o json | jq -r '.items[0].id'`)
	open := shell(t, env, `chancery proposal list -o json | jq -r '.items[0].id'`)

	signIn(t, b, env)
	for _, width := range []int{1280, 400} {
		b.width(width)
		for _, page := range []string{"overview", "keys", "keys/ci", "keys/web", "keys/apt", "keys/nosuch", "issuers", "issuers/corp", "issuers/nosuch", "revocations", "certificates", "certificates?f=late", "certificates?q=vpn", "renewals", "renewals?f=all", "approvals", "approvals/" + ended, "approvals/" + open, "log", "log?f=all", "log?key=ci", "log/3", "nodes"} {
			b.visit(page)
		}
	}
	b.checkRegions()
	b.width(1280)
	if text := b.visit("keys"); !strings.Contains(text, written) {
		t.Errorf("the reason is not shown as it was written:\n%s", text)
	}
	for page, want := range map[string]string{
		"approvals/" + ended: "Executed", "approvals/" + open: "1 more approval needed, from ann", "approvals": "Executed",
		"overview": "vpn.corp.test", "certificates": "pki@example.com",
		"nodes":   "n3 has the only live copy of",
		"issuers": "under corp-root", "issuers/corp": "distributed", "keys/corp-root": "singleton, on n3", "keys/apt": "generated once, and copied to each holder",
	} {
		if text := b.visit(page); !strings.Contains(text, want) {
			t.Errorf("%s does not say %q:\n%s", page, want, text)
		}
	}
	if text := b.visit("issuers/corp"); !strings.Contains(text, "permitted dns: corp.test") {
		t.Errorf("the issuer's page omits its name constraints:\n%s", text)
	}
	if got := b.run(`const root = { subject: 'Offline', not_after: '2099-01-01T00:00:00Z', crl_next_update: '2001-01-01T00:00:00Z' };
		return crlState({ crl: {}, in_use: true, external: [root] })[0] + '|' + externalLink(root).textContent`); !strings.HasPrefix(got, "red|↳ Offline") || !strings.Contains(got, "its CRL expired") {
		t.Errorf("a root whose CRL has expired = %q", got)
	}
	if got := b.run(`return backupLines({ nodes: [{ node: 'n1', backup_at: '2001-01-01T00:00:00Z' }, { node: 'n2' }, { node: 'n3' }], problems: [{ code: 'backup_failed', subject: 'n2' }] })
		.map(p => p.textContent).join('|')`); !strings.HasPrefix(got, "n1 last written") || !strings.HasSuffix(got, "|n2 is failing; last written never") {
		t.Errorf("backups = %q", got)
	}
	if text := b.visit("log/3"); !strings.Contains(text, "This browser has checked it.") {
		t.Errorf("a leaf without its proof:\n%s", text)
	}
	if got := b.run(`return quoted(arguments[0])`, "it's $(x)\u202e\n"); got != `'it'\''s $(x)'` {
		t.Errorf("for a shell: %s", got)
	}
	if got := b.run(`return [1, 2, 3].map(n => approverChoice(['a', 'b', 'c'], n)).join('; ')`); got != "a or b or c; any 2 of a, b and c; a, b and c" {
		t.Errorf("approvers = %q", got)
	}
	if got := b.run(`return advice('if too late: chancery key rotate k, then chancery key activate k --early').map(e => e.querySelector('button').textContent).join('|')`); got != "chancery key rotate k|chancery key activate k --early" {
		t.Errorf("commands of a hint = %q", got)
	}
	if got := b.run(`return currentHolders([{ node: 'n2', state: 'removed' }, { node: 'n2', state: 'running' }]).map(x => holderLine(x).textContent).join('|')`); got != "n2" {
		t.Errorf("holders after a replacement = %q", got)
	}
	if got := b.run(`const real = status, k = { name: 'k', state: 'active', rotation: { next: 'activate', version: 4, waits_for: [] } };
		status = { ...real, problems: [{ code: 'no_key_pair', severity: 'warning', subject: 'k' }] };
		try { return keyState(k)[1] + '; ' + comesNext(k).textContent } finally { status = real }`); got != "active; the next version has no holder, so it cannot sign" {
		t.Errorf("a key whose next version has no holder = %q", got)
	}
	if got := b.run(`const p = subject => ({ code: 'holder_missing', severity: 'warning', subject, message: 'no copy', group: '3 copies are missing' });
		return groupedRows({ ...status, problems: ['a', 'b', 'c'].map(p) }).filter(Boolean).map(row => row.querySelector('summary').textContent + ' ' + row.querySelectorAll('details a').length).join('|')`); got != "3 copies are missing 3" {
		t.Errorf("rows of a group = %q", got)
	}
	b.typing()
	b.checkInvalidInput()
	b.checkControls()
	b.otherClock()
	b.follow(env, dir)
	if *pictures {
		b.picture("overview", "../../docs/images/console-overview.png")
		b.picture(b.run(`return toldSoFar.where`), "../../docs/images/console-revocation.png")
		b.picture("issuers/corp", "../../docs/images/console-issuer.png")
	}
	b.checkLostRoot(env)
	if bad := b.complaints(); bad != "" {
		t.Errorf("the browser complains:\n%s", bad)
	}
	b.alone(env, dir)
	b.end(env)
	b.checkSignOut(env, dir)
}

func signIn(t *testing.T, b *browser, env []string) {
	t.Helper()
	link := shell(t, env, "chancery console --print")
	b.open(link)
	b.wait("the overview", `document.querySelector('nav a')`)
	if left := b.run("return location.hash"); strings.Contains(link, left) && left != "" {
		t.Errorf("the code stays in the address: %s", left)
	}
	if bad := b.complaints(); bad != "" {
		t.Errorf("signing in, the browser complains:\n%s", bad)
	}
	asked := strings.Fields(b.run(`return [...new Set(performance.getEntriesByType('resource').map(e => e.name))].join(' ')`))
	if len(asked) < 4 || len(asked)+2 > 10 { // the page itself, and the stream of events, which never ends
		t.Errorf("the first view takes more than 10 requests: the page, the events and %v", asked)
	}
	second := b.run(`const r = new XMLHttpRequest(); r.open('POST', '/console/session', false); r.send(JSON.stringify({ code: arguments[0] })); return String(r.status)`, link[strings.IndexByte(link, '#')+1:])
	if second != "401" {
		t.Errorf("a link was good twice: %s", second)
	}
	b.complaints() // about that answer
}

// visit shows a page and checks what every page owes: no hole, nothing beside the window.
func (b *browser) visit(page string) (text string) {
	b.t.Helper()
	b.run(`document.querySelector('main').replaceChildren(); const to = '#/' + arguments[0]; if (location.hash === to) show(); else location.hash = to; return ''`, page)
	b.wait(page, `document.querySelector('main h1') && !document.body.classList.contains('busy') && !document.querySelector('main').textContent.includes('are counting')`)
	text = b.run(`return document.querySelector('main').innerText`)
	for _, hole := range []string{"undefined", "NaN", "[object", "null", "Invalid Date", "could not be read"} {
		if strings.Contains(text, hole) {
			b.t.Errorf("%s says %s:\n%s", page, hole, text)
		}
	}
	if wide := b.run(`return [...document.querySelectorAll('body *')].filter(e => e.getBoundingClientRect().right > innerWidth + 1 && !e.closest('.skip')).map(e => e.tagName + ' ' + e.textContent.slice(0, 80)).join('\n')`); wide != "" {
		b.t.Errorf("%s is wider than the window: %s", page, wide)
	}
	if made := b.run(`return String(document.querySelectorAll('main img, main script').length)`); made != "0" {
		b.t.Errorf("%s has %s elements that somebody wrote", page, made)
	}
	if mute := b.run(`return [...document.querySelectorAll('main .m')].filter(m => !m.parentElement.textContent.trim()).map(m => m.parentElement.outerHTML).join('\n')`); mute != "" {
		b.t.Errorf("%s has marks without a word, for who sees no colours or reads the text alone: %s", page, mute)
	}
	if empty := b.run(`return [...document.querySelectorAll('main section, main table, main ul, main dl')].filter(e => !e.innerText.trim()).map(e => e.outerHTML).join('\n')`); empty != "" {
		b.t.Errorf("%s has an empty frame: %s", page, empty)
	}
	if skipped := b.run(`return [...document.querySelectorAll('main :is(h1, h2, h3, h4)')].filter((e, i, all) => e.tagName[1] - (all[i - 1]?.tagName[1] || 0) > 1).map(e => e.outerHTML).join()`); skipped != "" {
		b.t.Errorf("%s skips a heading level: %s", page, skipped)
	}
	if mislabeled := b.run(`return [...document.querySelectorAll('a, button')].filter(e => e.checkVisibility() && (e.ariaLabel ? !e.ariaLabel.includes(e.innerText.trim()) : !e.innerText.trim())).map(e => e.outerHTML).join()`); mislabeled != "" {
		b.t.Errorf("%s has controls whose accessible name is empty or lacks their text: %s", page, mislabeled)
	}
	return text
}

// typing goes where the keyboard alone leads.
func (b *browser) typing() {
	b.t.Helper()
	b.run(`document.activeElement.blur(); scrollTo(0, 0); return ''`)
	b.visit("keys")
	b.keys("\ue004\ue007") // the first thing that the tab key finds leads past the menu
	b.wait("the page itself", `document.activeElement.id === 'main'`)
	b.keys("\ue004")
	b.wait("its first command", `document.activeElement.matches('main button, main input, main a')`)
	b.run(`document.activeElement.blur(); return ''`)
	b.keys("gk")
	b.wait("the keys", `location.hash === '#/keys'`)
	b.visit("overview") // search knows what it has read
	b.keys("/web\ue007")
	b.wait("the key that was searched", `location.hash === '#/keys/web'`)
}

// checkInvalidInput expects the page to blame a wrong address, and not the node.
func (b *browser) checkInvalidInput() {
	b.t.Helper()
	for page, want := range map[string]string{
		"certificates?day=tomorrow": "is not a date", "certificates?day=2030-02-31": "is not a date", "log?day=tomorrow": "is not a date", "keys/%E0": "invalid percent sign",
	} {
		b.shows(page, "This address is not valid", want)
	}
	b.shows("keys?f=constructor", "web")
}

func (b *browser) checkControls() {
	b.t.Helper()
	b.keys("?")
	b.wait("the dialog", `document.querySelector('dialog').open`)
	b.click("Close")
	b.wait("the end of the dialog", `!document.querySelector('dialog').open`)

	b.keys("/we")
	b.wait("the suggestions", `!document.getElementById('hits').hidden && suggestions.text === 'we'`)
	b.run(`document.querySelector('h1').click(); return ''`)
	b.wait("the end of the suggestions", `document.getElementById('hits').hidden`)
	b.run(`closeSearch(); return ''`)

	b.visit("keys?q=web")
	if got := b.run(`return [...document.querySelectorAll('.chips a')].find(e => e.textContent === 'JWTs').hash`); got != "#/keys?f=token&q=web" {
		b.t.Errorf("a chip leads to %s, want the filter retained", got)
	}
}

// follow opens a revocation as soon as there is one, and notes what the page says of it
// until it is over. A node is dead: its lease has to run out.
func (b *browser) follow(env []string, dir string) {
	b.t.Helper()
	b.run(`window.toldSoFar = [];
		new MutationObserver(() => { const s = document.getElementById('stopped')?.textContent; if (s && s !== toldSoFar.at(-1)) toldSoFar.push(s); }).observe(document.body, { subtree: true, childList: true, characterData: true });
		const look = async () => {
			const r = await (await fetch('/v1/reports/revocations?key=ci')).json();
			if (r.items.length) location.hash = '#/' + (toldSoFar.where = 'revocations/ci/' + r.items[0].index); else setTimeout(look, 50);
		};
		look(); return ''`)
	shell(b.t, env, `chancery dev kill 3 --dir '%s'; chancery key replace ci --emergency --reason keyCompromise --comment "$WRITTEN" --wait committed`, dir)
	b.wait("the end of the signing", `window.toldSoFar?.at(-1)?.startsWith('Yes, since')`)
	if first := b.run(`return toldSoFar[0]`); !strings.HasPrefix(first, "Not yet: ") || !strings.Contains(first, "n3 may") { // the others may be slow
		b.t.Errorf("while a node may sign, the page says %q", first)
	}
	b.visit("nodes")
	b.wait("the word unreachable on one line", `[...document.querySelectorAll('main td span')].find(e => e.textContent === 'unreachable')?.offsetHeight < 30`)
	b.shows("nodes", "chancery node token --replace n3")
	if text := b.visit("overview"); !strings.Contains(text, "Signing works, on 2 of 3 nodes") || strings.Count(text, "ci has leaked") != 1 || !strings.Contains(text, "ask deploy@example.com") {
		b.t.Errorf("a node is dead and a leaked key trusted:\n%s", text)
	}
}

// checkLostRoot reads the pages while n3, the root's only holder, is down.
func (b *browser) checkLostRoot(env []string) {
	b.t.Helper()
	shell(b.t, env, `chancery key revoke corp --node n2 --reason keyCompromise --wait fenced`)
	b.wait("the unpublished revocation", `status.problems.some(p => p.code === 'revocation_unpublished')`)
	for page, want := range map[string]string{
		"overview": "A revocation is on no CRL.", "keys": "cannot sign", "keys/corp-root": "no node can sign with it",
		"map/corp": "cannot sign", "consumers": "Unregistered clients of n3 are not listed",
		"issuers": "lacks a revocation", "issuers/corp": "chancery node token --adopt n3",
	} {
		if text := b.visit(page); !strings.Contains(text, want) {
			b.t.Errorf("%s lacks %q:\n%s", page, want, text)
		}
	}
}

// otherClock looks at a page whose browser has the time of an hour later.
func (b *browser) otherClock() {
	b.t.Helper()
	b.run(`window.real = Date.now; Date.now = () => real() + 36e5; return ''`)
	b.wait("the time of the node", `Math.abs(now() - real()) < 5e3 && document.getElementById('old').hidden`)
	b.run(`Date.now = real; return ''`)
	b.wait("the time of the node again", `Math.abs(now() - real()) < 5e3 && document.getElementById('old').hidden`)
}

// alone leaves the node that serves the page without the others, and then stops that too. The
// page shows what was, says how old it is, and goes on by itself.
func (b *browser) alone(env []string, dir string) {
	b.t.Helper()
	colour := func() string {
		return b.run(`return getComputedStyle(document.querySelector('main .m.ok')).backgroundColor`)
	}
	b.visit("log/3")
	green := colour()
	shell(b.t, env, `chancery dev kill 2 --dir '%s'`, dir)
	b.wait("the loss of the leader", `!status.leader`)
	for _, page := range []string{"overview", "keys", "keys/ci", "map", "consumers", "revocations", "certificates", "approvals", "log", "nodes"} {
		text := b.visit(page)
		if page == "nodes" && !strings.HasPrefix(text, "No node leads: nothing can be changed") {
			b.t.Errorf("without a leader:\n%s", text)
		}
	}
	b.visit("log/3")
	shell(b.t, env, `chancery dev kill 1 --dir '%s'`, dir)
	b.wait("a word about its age", `!document.getElementById('old').hidden &&
		document.getElementById('old').innerText.startsWith('n1 does not answer. Open this page on n2, n3. No newer state than that of ')`)
	if colour() == green {
		b.t.Error("marks are green on a page that is too old")
	}
	if got, want := b.run(`return document.querySelector('#old a').href`), shell(b.t, env, `echo "https://${N2#https://}/console/#/log/3"`); got != want {
		b.t.Errorf("the link to n2 is %s, want %s", got, want)
	}
	for _, page := range []string{"overview", "nodes"} {
		if text := b.visit(page); !strings.HasPrefix(text, "n1 does not answer.") || strings.Contains(text, "Signing works") {
			b.t.Errorf("%s, while its node is down:\n%s", page, text)
		}
	}
	shell(b.t, env, `chancery dev start 1 --dir '%[1]s'; chancery dev start 2 --dir '%[1]s'`, dir)
	b.wait("the newest state", `document.getElementById('old').hidden && status.leader`)
	b.visit("log/3")
	if colour() != green {
		b.t.Error("marks stay grey on a page that is new")
	}
	b.complaints() // about requests that nobody answered
}

// end revokes the session, and signs in with a token.
func (b *browser) end(env []string) {
	b.t.Helper()
	shell(b.t, env, `chancery token revoke "$(chancery token list -o json | jq -r '[.items[] | select(.label == "console" and .revoked_at == null)][-1].id')"`)
	b.wait("the end of the session", `document.querySelector('h1')?.textContent.startsWith('Sign in')`)
	token := shell(b.t, env, `chancery token create admin --ttl 1h --out token >/dev/null; cat token`)
	b.signInWith(func() string { return "chy_\u2019x" }, `document.querySelector('.alert')?.textContent.startsWith('This is not a token')`)
	b.signInWith(func() string { return " \u201c" + token + "\u201d" }, `me`)
	b.wait("the overview again", `document.querySelector('nav a')`)
	b.signOut(env)
	shell(b.t, append(env, "PASTED="+token), `echo "$PASTED" >token; env -u CHANCERY_CERT -u CHANCERY_CERT_KEY CHANCERY_TOKEN_FILE=token chancery auth whoami`)
	b.signInWith(func() string {
		return shell(b.t, env, `rm -f short; chancery token create admin --ttl 5s --out short >/dev/null; cat short`)
	},
		`!me && document.querySelector('.alert')?.textContent === ended`)
	if kept := b.run(`return document.cookie + JSON.stringify(localStorage) + document.documentElement.outerHTML`); strings.Contains(kept, token) {
		b.t.Error("the page keeps the token")
	}
}

// signInWith brings a token to the form until the page is as wanted: during an election the node
// refuses it, and a short one may end before that is over.
func (b *browser) signInWith(token func() string, wanted string) {
	b.t.Helper()
	for range 10 {
		b.run(`document.querySelector('.alert')?.remove(); const f = document.getElementById('token'); f.token.value = arguments[0]; f.requestSubmit(); return ''`, token())
		b.wait(wanted, `(`+wanted+`) || !me && document.querySelector('.alert')`)
		if b.run(`return String(Boolean(`+wanted+`))`) == "true" {
			return
		}
	}
	b.t.Fatalf("the page never came to %s:\n%s", wanted, b.run("return document.body.innerText"))
}
