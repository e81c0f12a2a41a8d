//go:build extended && !clientonly && !windows

package main

import "strings"

// checkSignOut signs out with the node running, without a leader, and with the node down. n3 is already down.
func (b *browser) checkSignOut(env []string, dir string) {
	b.t.Helper()
	link := b.signInByLink(env)
	b.reload(link)
	b.awaitAlert("You are still signed in as admin")
	b.signOut(env)

	b.signInByLink(env)
	id := b.run(`return me.token_id`)
	shell(b.t, env, `chancery dev kill 1 --dir '%s'`, dir)
	b.click("Sign out")
	b.awaitAlert("Your session has not ended yet. The node does not answer.")
	b.awaitAlert("chancery token revoke " + id)

	// With the page closed, nothing retries. n1 then returns without a majority.
	page := b.run(`return location.href`)
	b.open("about:blank")
	shell(b.t, env, `chancery dev kill 2 --dir '%[1]s'; chancery dev start 1 --dir '%[1]s'`, dir)
	b.open(page)
	b.awaitAlert("Your session has not ended yet.")
	if b.run(`return String(Boolean(me))`) == "true" {
		b.t.Error("a reload has signed in with the session of an unfinished sign-out")
	}
	shell(b.t, env, `chancery dev start 2 --dir '%s'`, dir)
	b.awaitEnded(env, id)
}

func (b *browser) signInByLink(env []string) (link string) {
	b.t.Helper()
	link = shell(b.t, env, `chancery console --print --addr "$N1"`)
	b.reload(link)
	b.wait("the overview", `document.querySelector('nav a')`)
	return link
}

// reload loads an address as a new page, even if only its fragment is new.
func (b *browser) reload(url string) {
	b.t.Helper()
	b.open("about:blank")
	b.open(url)
}

func (b *browser) signOut(env []string) {
	b.t.Helper()
	id := b.run(`return me.token_id`)
	b.click("Sign out")
	b.awaitEnded(env, id)
}

// awaitEnded waits for the page's claim that a session has ended, and checks it.
func (b *browser) awaitEnded(env []string, id string) {
	b.t.Helper()
	b.awaitAlert("the session has ended")
	if revoked := shell(b.t, env, `chancery token list -o json | jq -r '.items[] | select(.id == "%s") | .revoked_at'`, id); !strings.HasPrefix(revoked, "2") {
		b.t.Errorf("after the sign-out, session %s has revoked_at = %q", id, revoked)
	}
	if cookies := drive[[]struct{ Name string }](b, "GET", "/cookie", nil); len(cookies) > 0 {
		b.t.Errorf("after the sign-out, the browser has the cookies %v", cookies)
	}
}

func (b *browser) awaitAlert(text string) {
	b.t.Helper()
	b.wait(text, `document.querySelector('.alert')?.textContent.includes(arguments[0])`, text)
}

// click presses the button with this label.
func (b *browser) click(label string) {
	b.t.Helper()
	const button = `[...document.querySelectorAll('button')].find(e => e.textContent === arguments[0])`
	b.wait(label, button, label)
	b.run(button+`.click(); return ''`, label)
}
