package issuing

import (
	"context"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TaskCross is the kind of a Task for a root's cross-certificate.
const TaskCross = "cross"

// crossTasks lists the requested cross-certificates that this node may sign. The subject's own
// key is not needed, so its node may be down.
func crossTasks(v *state.View, self lifecycle.NodeID, now lifecycle.Instant) (tasks []Task) {
	for _, root := range v.CACerts("") {
		if !root.AwaitsCrossCertificate() || !v.CATrusted(root, now) {
			continue
		}
		for _, i := range v.ByKID(root.KID) {
			if parent, rank := certifier(v, root.CrossSigner, i, self, now); parent != nil {
				tasks = append(tasks, Task{Kind: TaskCross, Issuer: v.Issuer(root.Issuer), Instance: i, Parent: parent, Rank: rank})
			}
		}
	}
	return tasks
}

// issueCross issues a cross-certificate. Apply attaches it to the root when it is recorded.
func (s *Service) issueCross(ctx context.Context, v *state.View, root, signer *lifecycle.CACert) error {
	subject, err := pki.ParseCA(root.DER)
	if err != nil {
		return err
	}
	return s.issueOwn(ctx, v, ownCertificate{parent: signer, profile: lifecycle.ProfileCA,
		draft: func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error) {
			return ca.DraftCross(subject, serial, s.now())
		}})
}
