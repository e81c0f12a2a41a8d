package manifest

import "strings"

// pastedBlanks are no-break and zero-width spaces, which come with text from web pages and documents.
const pastedBlanks = "\u00a0\u2007\u202f\u200b\u2060\ufeff"

// warnOfHiddenBlanks warns about owners that look like another one, because owners match only exactly. Replacing the
// blanks instead would make a cluster differ from the file that was applied to it.
func (p *planner) warnOfHiddenBlanks() {
	check := func(at path, owner string) {
		if strings.ContainsAny(owner, pastedBlanks) || owner != strings.TrimSpace(owner) {
			p.plan.Warnf("%s: the owner %q has a blank that is easy to overlook, and owners must match exactly: type it again", p.file.locate(at), owner)
		}
	}
	if e := p.file.settings; e != nil {
		for _, w := range e.spec.Webhooks {
			for _, owner := range w.Owners {
				check(e.at.with("webhooks"), owner)
			}
		}
	}
	for _, name := range sortedKeys(p.file.issuers) {
		check(pathOf(Issuers, name).with("owner"), p.file.issuers[name].spec.Owner)
	}
	for _, name := range sortedKeys(p.file.keys) {
		check(pathOf(Keys, name).with("owner"), p.file.keys[name].spec.Owner)
	}
	for _, name := range sortedKeys(p.file.consumers) {
		check(pathOf(Consumers, name).with("owner"), p.file.consumers[name].spec.Owner)
	}
}
