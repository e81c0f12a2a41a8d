package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxUseLooks bounds the newest certificates of a principal that can show that a token is in use.
const maxUseLooks = 1000

// tokenRenewals is report.TokenRenewals without the tokens that have a successor in use. As with
// certificates, one successor replaces one token. After an error, all tokens count as not replaced.
func (c Cluster) tokenRenewals(tokens []*lifecycle.Token) ([]report.Renewal, error) {
	type purpose struct {
		principal, label string
		person           lifecycle.PersonID
	}
	groups := map[purpose][]*lifecycle.Token{}
	for _, t := range tokens {
		if t.Account == nil && t.ExpiresAt > t.Created.At.Add(lifecycle.Day) {
			p := purpose{t.Principal, t.Label, t.Person}
			groups[p] = append(groups[p], t)
		}
	}
	all, successors := report.TokenRenewals(c.View, tokens, c.Now), map[string]*lifecycle.Token{}
	for _, group := range groups {
		matchTokens(group, successors)
	}
	use := tokenUse{view: c.View, certifies: map[string]map[lifecycle.Source]bool{}}
	var unreplaced []report.Renewal
	for _, r := range all {
		if next := successors[r.ID]; next != nil {
			inUse, err := use.shows(next)
			if err != nil {
				return all, err
			}
			if inUse {
				continue
			}
			r.Action += fmt.Sprintf(", or if token %s has replaced it: chancery token revoke %s", next.ID, r.ID)
		}
		unreplaced = append(unreplaced, r)
	}
	return unreplaced, nil
}

// matchTokens gives each token, the oldest first, the first free one that was created in the second half
// of its lifetime and outlasts it. An earlier one is as likely to belong to another machine.
func matchTokens(group []*lifecycle.Token, successors map[string]*lifecycle.Token) {
	slices.SortFunc(group, func(a, b *lifecycle.Token) int {
		return cmp.Or(cmp.Compare(a.Created.At, b.Created.At), cmp.Compare(a.ID, b.ID))
	})
	free := slices.DeleteFunc(slices.Clone(group), func(t *lifecycle.Token) bool { return t.RevokedAt != 0 })
	for _, old := range group {
		half := old.Created.At + (old.ExpiresAt-old.Created.At)/2
		first, _ := slices.BinarySearchFunc(free, half, func(t *lifecycle.Token, at lifecycle.Instant) int { return cmp.Compare(t.Created.At, at) })
		later := free[first:min(len(free), first+maxRejected)]
		if i := slices.IndexFunc(later, func(t *lifecycle.Token) bool { return t.ExpiresAt > old.ExpiresAt }); i >= 0 {
			successors[old.ID] = later[i]
			free = slices.Delete(free, first+i, first+i+1)
		}
	}
}

// tokenUse finds evidence that a token has reached its machine. The cluster does not record each use.
type tokenUse struct {
	view      *state.View
	certifies map[string]map[lifecycle.Source]bool // the credentials of recent certificates, by requester
}

func (u *tokenUse) shows(t *lifecycle.Token) (bool, error) {
	withItsToken := t.Source.Kind() == lifecycle.FromToken
	byEnrolment := u.view.Consumer(t.Principal) != nil
	if t.Created.By == t.Principal && (withItsToken || byEnrolment) {
		return true, nil
	}
	if u.certifies[t.Principal] == nil {
		serials, err := u.view.SerialsRequestedBy(t.Principal)
		if err != nil {
			return false, err
		}
		certs, err := u.view.CertificatesOf(serials[max(0, len(serials)-maxUseLooks):])
		if err != nil {
			return false, err
		}
		credentials := map[lifecycle.Source]bool{}
		for _, cert := range certs {
			if cert != nil {
				credentials[u.view.SourcesOf(cert)[0]] = true
			}
		}
		u.certifies[t.Principal] = credentials
	}
	return u.certifies[t.Principal][lifecycle.FromToken.Of(t.ID)], nil
}
