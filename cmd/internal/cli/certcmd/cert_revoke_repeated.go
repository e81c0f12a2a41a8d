package certcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// earlierRevocations tracks the selected certificates that were already revoked. The command that revoked
// them may have ended before their CRL was published.
type earlierRevocations struct {
	latest  map[string]*wire.Certificate // the last one to be revoked, by the key ID of its CA
	filters [][]client.Option            // of the selections, which do not return revoked certificates
}

// add ignores a certificate that needs no entry on a CRL.
func (e *earlierRevocations) add(c *wire.Certificate) {
	isSSH := len(c.SAN.Login)+len(c.SAN.Host) > 0
	if c.Revocation == nil || isSSH || !isUnexpired(c) {
		return
	}
	if e.latest == nil {
		e.latest = map[string]*wire.Certificate{}
	}
	if last := e.latest[c.IssuerKID]; last == nil || last.Revocation.At < c.Revocation.At {
		e.latest[c.IssuerKID] = c
	}
}

// addFiltered adds the revoked certificates that match the filters. There can be millions, so it reads
// them only if a CRL is outdated.
func (e *earlierRevocations) addFiltered(s *cmdutil.Session) error {
	if len(e.filters) == 0 {
		return nil
	}
	issuers, err := cmdutil.ListAll(s, withoutWarnings((*client.Client).Issuers))
	if err != nil || !slices.ContainsFunc(issuers.Items, hasOutdatedCRL) {
		return err
	}
	revoked := []client.Option{client.Query(wire.QueryState, wire.Revoked), client.Query(wire.QueryLasts, time.Now().UTC().Format(time.RFC3339))}
	for _, filters := range e.filters {
		_, err := cmdutil.ReadList(s, withoutWarnings((*client.Client).Certificates), func(page []wire.Certificate) error {
			for _, c := range page {
				e.add(&c)
			}
			return nil
		}, slices.Concat(filters, revoked)...)
		if err != nil {
			return err
		}
	}
	return nil
}

// withoutWarnings drops the warnings of a list that the command does not print.
func withoutWarnings[T any](list cmdutil.Request[wire.List[T]]) cmdutil.Request[wire.List[T]] {
	return func(c *client.Client, ctx context.Context, o ...client.Option) (wire.List[T], error) {
		l, err := list(c, ctx, o...)
		l.Warnings = nil
		return l, err
	}
}

func hasOutdatedCRL(is wire.Issuer) bool {
	return slices.ContainsFunc(is.CAs, func(ca wire.CAHealth) bool { return ca.CRL.Outdated && !ca.Revoked })
}

// await waits until the revocations are on their CRLs, unless --wait says not to.
func (e *earlierRevocations) await(s *cmdutil.Session) error {
	if s.String("wait") != wire.Published {
		return nil
	}
	switch err := e.addFiltered(s); {
	case err == nil:
	case cmdutil.DescribeError(err).Exit == cmdutil.ExitUnavailable:
		return fmt.Errorf("the certificates are revoked, but the command could not check their CRLs: %w", err)
	default: // the caller may have revoked its own login
		s.Notef("warning: cannot check that earlier revocations are on a CRL: %v", err)
	}
	for _, kid := range output.SortedKeys(e.latest) {
		c := e.latest[kid]
		if err := operation.AwaitListed(s, c.Issuer, kid, c.Revocation.At); err != nil {
			return err
		}
	}
	return nil
}

// isRevokedFor reports whether every certificate already has a revocation with this reason.
func (sel selection) isRevokedFor(reason lifecycle.Reason) bool {
	differs := func(c *wire.Certificate) bool { return c.Revocation == nil || c.Revocation.Reason != reason }
	return len(sel.untracked)+len(sel.untrackedSSH) == 0 && !slices.ContainsFunc(sel.rows, differs)
}

// finishRepeated ends a revocation that an earlier command has committed.
func finishRepeated(s *cmdutil.Session, sel selection) error {
	plan := s.Bool("plan")
	if !plan {
		var earlier earlierRevocations
		for _, row := range sel.rows {
			earlier.add(row)
		}
		if err := earlier.await(s); err != nil {
			return err
		}
	}
	first := sel.rows[0].Revocation
	op := &wire.Operation{Verb: "cert revoke", Key: sel.issuer, Reason: first.Reason, Actor: first.By, Plan: plan,
		Reached: wire.Committed, Complete: true, Committed: &wire.Reached{At: first.At}, Next: []string{}}
	v := output.View{Value: op, Summary: &output.Summary{Status: output.Done, Sentence: "Already revoked: " + sel.phrase() + "."}}
	v.AddField("already revoked", output.Time(first.At))
	v.AddField("reason", string(first.Reason))
	sel.describe(&v, sel.issuer)
	return s.Print(v)
}
