package camodel

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A failedTask is a certificate of the cluster's own that a node could not issue.
type failedTask struct {
	issuing.Task
	node *node
	err  error
}

func (f *failedTask) Error() string {
	return fmt.Sprintf("%s certificate of %s: %v", f.Kind, f.Issuer.Name, f.err)
}

// canCertify reports whether a path has the path length and all the purposes that a CA claims.
func canCertify(above path, ca *x509.Certificate) bool {
	if len(above) == 0 {
		return true
	}
	return ca.MaxPathLen < above.pathLen() && above.judge(&x509.Certificate{ExtKeyUsage: ca.ExtKeyUsage}) == accepted
}

// isImpossible reports whether a failure concerns a certificate that the chain of its signer does not allow.
func (w *world) isImpossible(failure error) bool {
	f, ok := errors.AsType[*failedTask](failure)
	if !ok || f.Parent == nil {
		return false
	}
	above := w.keyByKID(f.Parent.KID).path()
	switch f.Kind {
	case lifecycle.ProfileCA:
		k := w.keyByKID(f.Instance.KID)
		return !canCertify(above, templateOf(k.limitsWith(k.issuer.Terms)))
	case issuing.TaskCross:
		return !canCertify(above, &x509.Certificate{ExtKeyUsage: w.keyByKID(f.Instance.KID).current.ExtKeyUsage})
	}
	return above.pathLen() < 0
}

// checkBackground requires that the nodes have done all work that is possible.
func (w *world) checkBackground(failures []error) {
	w.impossible = nil
	for _, failure := range failures {
		if !w.isImpossible(failure) {
			broken("background-succeeds", "%v", failure)
		}
		f, _ := errors.AsType[*failedTask](failure)
		w.impossible = append(w.impossible, f)
		w.done["uncertifiable"] = true
	}
}

// createUncertifiable creates a CA, and gives its next key a purpose that its parent lacks.
func (w *world) createUncertifiable() bool {
	terms := lifecycle.IssuerTerms{ExtendedUsage: []string{"clientAuth", "codeSigning"}}
	parent := pick(w, "parent", filter(w.keys, func(k *caKey) bool {
		return k.issuer != nil && k.issuer.Terms.PathLen > 0 && k.current != nil && !canCertify(k.path(), templateOf(terms))
	})...).issuer
	in := wire.CreateIssuer{Name: w.newName("ca"), Kind: lifecycle.IssuingIssuer, Parent: parent.Name, Terms: requestOf(lifecycle.IssuerTerms{})}
	if !w.create(in, fmt.Sprint("--parent ", parent)) {
		return false
	}
	is := w.issuers[len(w.issuers)-1]
	next := is.Terms
	next.ExtendedUsage = terms.ExtendedUsage
	return w.setTerms(is, next, requestOf(next)) && w.prepareVersion(is)
}

// createBesideUncertifiable runs the real loop of a node that keeps failing to certify a CA, until its
// pauses are the longest. The node must still certify a new root at once.
func (w *world) createBesideUncertifiable() bool {
	if len(w.impossible) == 0 {
		return false
	}
	n := w.impossible[0].node
	ctx, stop := context.WithCancel(w.t.Context())
	defer synctest.Wait()
	defer stop()
	go n.issuing.KeepCertificates(ctx)
	run := func(seconds int) {
		for range seconds {
			synctest.Wait()
			w.log.Pass(w.t, time.Second)
			time.Sleep(time.Second)
		}
		synctest.Wait()
	}
	run(70)
	terms := lifecycle.IssuerTerms{PathLen: 1}
	in := wire.CreateIssuer{Name: w.newName("root"), Kind: lifecycle.RootIssuer, Node: n.name, Terms: requestOf(terms), Owner: owner, Reason: comment}
	if !w.did(w.change(wire.PathIssuers, "", in), "issuer create %s --root --node %s, beside the %v", in.Name, n.name, w.impossible[0]) {
		return false
	}
	for range 3 {
		synctest.Wait()
		check(errors.Join(w.advanceKeys()...))
		run(1)
	}
	shown := must(call[wire.Issuer](w.leader(), wire.Path(wire.PathIssuer, in.Name), nil))
	if shown.Instances[0].PEM == "" {
		broken("uncertifiable-delays", "%s has no certificate after 3 seconds, while %s fails to issue the %v", in.Name, n.name, w.impossible[0])
	}
	stop()
	synctest.Wait()
	w.addIssuer(in)
	return true
}
